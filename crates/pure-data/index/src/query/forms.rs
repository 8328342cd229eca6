//! Adds stems, sounds and synonyms to the words of a parsed query.

use super::parse::Parser;
use super::synonyms::is_phrase;
use super::terms::text;
use super::{Clause, Form, Term, Test};
use crate::errors::{Parsed, error};
use crate::language;
use crate::storage::FieldMask;

impl Parser<'_> {
    /// Replaces each word with the union of its forms.
    pub fn expand(&mut self, clause: &mut Clause) -> Parsed<()> {
        let Test::Text(fields, Term { text: word, form: Form::Word { is_phonetic } }) = &clause.test else {
            return self.expand_children(clause);
        };
        if *is_phonetic == Some(true) && fields & self.rules.sounded == 0 {
            return Err(error("QUERY_BAD", "field does not support phonetics"));
        }
        if self.options.is_verbatim {
            return Ok(());
        }
        let mut forms = vec![clause.test.clone().into()];
        forms.extend(self.synonyms_of(word, *fields)?);
        let sounded = fields & self.rules.sounded;
        let stemmed = fields & self.rules.stemmed;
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

    /// Words in a row that form a synonym become the union of themselves and its group.
    fn expand_children(&mut self, clause: &mut Clause) -> Parsed<()> {
        let has_phrases = self.synonyms.has_phrases() && !self.options.is_verbatim;
        let (children, nearness) = match &mut clause.test {
            Test::All(children, nearness) if has_phrases => (children, nearness),
            _ => return clause.children_mut().iter_mut().try_for_each(|child| self.expand(child)),
        };
        let mut rest = std::mem::take(children).into_iter();
        while rest.len() > 0 {
            let (count, mut synonyms) = self.phrase_at(rest.as_slice())?.unwrap_or((1, Vec::new()));
            let mut own = Vec::from_iter(rest.by_ref().take(count));
            own.iter_mut().try_for_each(|child| self.expand(child))?;
            if synonyms.is_empty() {
                children.append(&mut own);
            } else {
                synonyms.insert(0, Test::All(own, *nearness).into());
                children.push(Test::Any(synonyms).into());
            }
        }
        Ok(())
    }

    /// Finds the longest synonym of several words with which the clauses begin.
    /// Returns its length, and the clauses of its groups.
    fn phrase_at(&mut self, clauses: &[Clause]) -> Parsed<Option<(usize, Vec<Clause>)>> {
        let Some((fields, first)) = clauses.first().and_then(plain_word) else { return Ok(None) };
        let mut longest = None;
        for term in self.synonyms.phrases_with(first) {
            self.count_clauses(1)?;
            let words = language::words(term.as_bytes()).map(|(_, word)| word);
            let words = Vec::from_iter(words.filter(|word| !self.stop_words.contains(word)));
            let found = clauses.iter().take(words.len()).map(plain_word);
            if words.len() > 1 && found.eq(words.iter().map(|word| Some((fields, &**word)))) {
                longest = longest.max(Some((words.len(), term)));
            }
        }
        longest.map(|(count, term)| Ok((count, self.synonyms_of(term, fields)?))).transpose()
    }

    /// One clause for the single words of each group of a term, and one for each phrase among its synonyms.
    fn synonyms_of(&mut self, term: &str, fields: FieldMask) -> Parsed<Vec<Clause>> {
        let mut clauses = Vec::new();
        for (group, _) in self.synonyms.groups_of(term) {
            let members = self.synonyms.members_of(group);
            self.count_clauses(members.len())?;
            for (member, _) in members.iter().filter(|(member, _)| member != term && is_phrase(member)) {
                let outer = std::mem::replace(&mut self.fields, fields);
                let phrase = self.phrase(member.as_bytes(), [false; 2], &Form::Quoted);
                self.fields = outer;
                clauses.extend(phrase?);
            }
            clauses.push(text(fields, group.clone(), Form::Group(members)));
        }
        Ok(clauses)
    }
}

fn plain_word(clause: &Clause) -> Option<(FieldMask, &str)> {
    match &clause.test {
        Test::Text(fields, Term { text, form: Form::Word { .. } }) => Some((*fields, text)),
        _ => None,
    }
}
