//! Adds stems, sounds and synonyms to the words of a parsed query.

use super::parse::Parser;
use super::terms::text;
use super::{Clause, Form, Term, Test};
use crate::errors::{Parsed, error};
use crate::language;

impl Parser<'_> {
    /// Replaces each word with the union of its forms.
    pub fn expand(&mut self, clause: &mut Clause) -> Parsed<()> {
        let Test::Text(fields, Term { text: word, form: Form::Word { is_phonetic } }) = &clause.test else {
            return clause.children_mut().iter_mut().try_for_each(|child| self.expand(child));
        };
        if *is_phonetic == Some(true) && fields & self.rules.sounded == 0 {
            return Err(error("QUERY_BAD", "field does not support phonetics"));
        }
        if self.options.is_verbatim {
            return Ok(());
        }
        let mut forms = vec![clause.test.clone().into()];
        for (group, _) in self.synonyms.groups_of(word) {
            let members = self.synonyms.members_of(group);
            self.count_clauses(members.len())?;
            forms.push(text(*fields, group.clone(), Form::Group(members)));
        }
        let (sounded, stemmed) = (fields & self.rules.sounded, fields & self.rules.stemmed);
        if sounded != 0 && *is_phonetic != Some(false) {
            forms.extend(language::sound(word).map(|sound| text(sounded, sound, Form::Sound)));
        }
        if stemmed != 0 {
            let stem = self.language.stem(word).into_owned();
            forms.push(text(stemmed, stem.clone(), Form::Stem));
            forms.extend((stem != *word && !stem.is_empty()).then(|| text(stemmed, stem, Form::BareStem)));
        }
        self.count_clauses(forms.len() - 1)?;
        if forms.len() > 1 {
            clause.test = Test::Any(forms);
        }
        Ok(())
    }
}
