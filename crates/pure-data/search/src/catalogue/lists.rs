//! The replies that show the catalogue.

use super::Catalogue;
use shoal_formats::catalogue::Kind;
use shoal_protocol::{CommandId, Outcome, Reply};

impl Catalogue {
    /// Answers a command of [`super::Role::List`]. `name` is its argument.
    ///
    /// # Errors
    /// The index does not exist.
    pub fn list(&self, id: CommandId, name: &[u8], reply: &mut Reply<'_>) -> Outcome {
        let names: Vec<_> = match id {
            CommandId::FtSyndump => {
                let synonyms = self.subject(name)?.0.synonyms;
                reply.map(synonyms.terms().len());
                for (term, groups) in synonyms.terms() {
                    reply.field(term).bulks(groups.iter().map(|(group, _)| group));
                }
                return Ok(());
            }
            CommandId::FtDictdump => self.names(Kind::Word, Some(name)).map(|name| &name.part).collect(),
            CommandId::FtAliaslist => self.aliases_of(self.resolve(name)?).map(|name| &name.owner).collect(),
            _ => self.names(Kind::Index, None).map(|name| &name.owner).collect(),
        };
        reply.set(names.len());
        names.iter().for_each(|name| reply.bulk(name));
        Ok(())
    }
}
