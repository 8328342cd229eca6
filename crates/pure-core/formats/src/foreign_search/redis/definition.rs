//! Turns the fields of one index into commands. Each function returns `None` at a field or a value that it
//! does not know.

use crate::foreign_search::{Field, number, require};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const VERSIONS: RangeInclusive<u16> = 17..=27;
const PATHS_SINCE: u16 = 18;
const SEVERAL_VECTORS_SINCE: u16 = 21;
const INDEX_ALL_SINCE: u16 = 24;
const NO_CAPACITY_SINCE: u16 = 25;
/// From this version on, a further number follows the parameters of a graph.
const GRAPH_NUMBER_SINCE: u16 = 27;

/// The maximum size of the commands for synonyms and aliases.
/// They repeat strings that the file has only once.
const FURTHER_BYTES_MAX: usize = 16 << 20;

/// The options of an index that clear a flag.
const OMISSIONS: [(u64, &str); 4] = [(1, "NOOFFSETS"), (64, "NOHL"), (2, "NOFIELDS"), (16, "NOFREQS")];
const HAS_STOP_WORDS: u64 = 8;
const MANY_TEXT_FIELDS: u64 = 128;
const HAS_SYNONYMS: u64 = 256;
const TEMPORARY: u64 = 512;
/// This flag has no effect in Redis.
const ASYNC: u64 = 2048;
const SKIPS_INITIAL_SCAN: u64 = 4096;
/// The flags that only sum up the attributes.
const DERIVED_FLAGS: u64 = (1 << 10) | (1 << 14) | (1 << 15) | (1 << 16) | (1 << 17) | (1 << 18) | (1 << 19);

const TEXT: u64 = 1;
const NUMERIC: u64 = 2;
const GEO: u64 = 4;
const TAG: u64 = 8;
const VECTOR: u64 = 16;
const GEOSHAPE: u64 = 32;
const COORDINATE_SYSTEMS: [&str; 2] = ["FLAT", "SPHERICAL"];

const SORTABLE: u64 = 1;
const UNF: u64 = 32;
/// Redis sets this option by itself for some JSON paths.
const UNDEFINED_ORDER: u64 = 128;
/// The options of an attribute, in the order of FT.CREATE. The file does not keep the language of PHONETIC.
const OPTIONS: [(u64, &str); 8] = [
    (2, "NOSTEM"),
    (8, "PHONETIC dm:en"),
    (64, "WITHSUFFIXTRIE"),
    (256, "INDEXEMPTY"),
    (512, "INDEXMISSING"),
    (SORTABLE, "SORTABLE"),
    (UNF, "UNF"),
    (4, "NOINDEX"),
];
/// The flags of a tag without further options. Version 17 has the first value.
const PLAIN_TAG_FLAGS: [u64; 2] = [0, 6];
const CASE_SENSITIVE: u64 = 1;
/// In the order of their codes. The first one is the default.
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german greek \
    hindi hungarian italian indonesian irish lithuanian nepali norwegian portuguese romanian russian \
    spanish swedish tamil turkish armenian serbian yiddish tagalog malay";

const FLAT: u64 = 0;
const HNSW: u64 = 1;
/// A buffer for new vectors. The algorithm behind it follows.
const BUFFERED: u64 = 2;
const VAMANA: u64 = 3;
/// The types of elements with their sizes, in the order of their codes.
const ELEMENTS: [(&str, u64); 6] =
    [("FLOAT32", 4), ("FLOAT64", 8), ("BFLOAT16", 2), ("FLOAT16", 2), ("INT8", 1), ("UINT8", 1)];
const METRICS: [&str; 3] = ["L2", "IP", "COSINE"];

/// `fields` are all fields of the index behind its name.
pub(super) fn commands(version: u16, name: &[u8], fields: &[Field]) -> Option<Vec<Vec<Vec<u8>>>> {
    require(VERSIONS.contains(&version))?;
    let mut reader = Reader { version, fields, words: Vec::new(), has_undivided_tag: false };
    let flags = reader.number()?;
    for _ in 0..reader.number()? {
        reader.attribute()?;
    }
    let schema = std::mem::take(&mut reader.words);
    reader.put_value("FT.CREATE", name);
    reader.settings()?;
    reader.flags(flags)?;
    let mut further = if flags & HAS_SYNONYMS == 0 { Vec::new() } else { reader.synonyms(name)? };
    reader.lifetime(flags)?;
    reader.put("SCHEMA");
    reader.words.extend(schema);
    for _ in 0..reader.number()? {
        further.push(vec![b"FT.ALIASADD".as_slice(), reader.name()?, name]);
    }
    let further_bytes = further.iter().flatten().map(|word| word.len()).fold(0, usize::saturating_add);
    require(reader.fields.is_empty() && further_bytes <= FURTHER_BYTES_MAX)?;
    let mut commands = vec![reader.words];
    for words in further {
        commands.push(words.into_iter().map(<[u8]>::to_vec).collect());
    }
    Some(commands)
}

struct Reader<'a> {
    version: u16,
    fields: &'a [Field],
    /// The words of FT.CREATE so far.
    words: Vec<Vec<u8>>,
    /// A tag has no separator. FT.CREATE gives this only to tags of JSON documents.
    has_undivided_tag: bool,
}

impl<'a> Reader<'a> {
    fn attribute(&mut self) -> Option<()> {
        let name = self.name()?;
        if self.version >= PATHS_SINCE && self.boolean()? {
            let path = self.name()?;
            self.words.push(path.to_vec());
            self.put("AS");
        }
        self.words.push(name.to_vec());
        let kind = self.number()?;
        let mut options = self.number()? & !UNDEFINED_ORDER;
        let _sort_position = self.number()?;
        match kind {
            TEXT => {
                let _id = self.number()?;
                let weight = self.double()?;
                self.put(&format!("TEXT WEIGHT {weight}"));
            }
            NUMERIC => self.put("NUMERIC"),
            GEO => self.put("GEO"),
            TAG => self.tag()?,
            VECTOR => self.vector()?,
            GEOSHAPE => {
                let system = self.code_in(&COORDINATE_SYSTEMS)?;
                self.put(&format!("GEOSHAPE {system}"));
            }
            _ => return None,
        }
        // Redis sets this bit by itself for numbers.
        if kind == NUMERIC {
            options &= !UNF;
        }
        require(options & !bits(&OPTIONS) == 0 && options & (SORTABLE | UNF) != UNF)?;
        OPTIONS.iter().filter(|(bit, _)| options & bit != 0).for_each(|(_, words)| self.put(words));
        Some(())
    }

    fn tag(&mut self) -> Option<()> {
        let flags = self.number()?;
        require(PLAIN_TAG_FLAGS.contains(&(flags & !CASE_SENSITIVE)))?;
        self.put("TAG");
        match self.text()? {
            [0] => self.has_undivided_tag = true,
            separator @ [_] => self.put_value("SEPARATOR", separator),
            _ => return None,
        }
        if flags & CASE_SENSITIVE != 0 {
            self.put("CASESENSITIVE");
        }
        Some(())
    }

    fn vector(&mut self) -> Option<()> {
        let vector_bytes = self.number()?;
        let mut algorithm = self.number()?;
        if algorithm == BUFFERED {
            algorithm = self.number()?;
            // Shoal does not use the next number.
            self.number()?;
        }
        let (element, element_bytes) = self.code_in(&ELEMENTS)?;
        let dimension = self.number()?;
        require(vector_bytes.checked_div(dimension)? == element_bytes)?;
        let metric = self.code_in(&METRICS)?;
        let mut parameters = format!("TYPE {element} DIM {dimension} DISTANCE_METRIC {metric}");
        if self.version >= SEVERAL_VECTORS_SINCE {
            self.boolean()?;
        }
        // INITIAL_CAP and BLOCK_SIZE change no result.
        if self.version < NO_CAPACITY_SINCE {
            self.number()?;
            if algorithm == FLAT {
                self.number()?;
            }
        }
        let name = match algorithm {
            FLAT => "FLAT",
            HNSW => {
                parameters.push_str(&self.graph_parameters()?);
                "HNSW"
            }
            VAMANA => {
                parameters.push_str(&self.vamana_parameters()?);
                "SVS-VAMANA"
            }
            _ => return None,
        };
        self.put(&format!("VECTOR {name} {} {parameters}", parameters.split(' ').count()));
        Some(())
    }

    fn graph_parameters(&mut self) -> Option<String> {
        let links = self.number()?;
        let construction = self.number()?;
        let runtime = self.number()?;
        Some(format!(" M {links} EF_CONSTRUCTION {construction} EF_RUNTIME {runtime}{}", self.graph_end()))
    }

    /// The compression and REDUCE are left out, because they have no effect in Shoal.
    fn vamana_parameters(&mut self) -> Option<String> {
        let _compression = self.number()?;
        let degree = self.number()?;
        let construction = self.number()?;
        let _reduced_dimension = self.number()?;
        let search = self.number()?;
        let sizes = [
            ("GRAPH_MAX_DEGREE", degree),
            ("CONSTRUCTION_WINDOW_SIZE", construction),
            ("SEARCH_WINDOW_SIZE", search),
        ];
        let mut parameters = String::new();
        for (name, size) in sizes.into_iter().filter(|(_, size)| *size > 0) {
            parameters.push_str(&format!(" {name} {size}"));
        }
        Some(parameters + &self.graph_end())
    }

    /// Returns the words for EPSILON, which is the only parameter that is not an integer.
    fn graph_end(&mut self) -> String {
        // FT.CREATE of Redis refuses 0, so that value means the default.
        let epsilon = self.double().filter(|epsilon| *epsilon != 0.0);
        if self.version >= GRAPH_NUMBER_SINCE && self.fields.first().and_then(number).is_some() {
            self.number();
        }
        epsilon.map(|epsilon| format!(" EPSILON {epsilon}")).unwrap_or_default()
    }

    fn settings(&mut self) -> Option<()> {
        let key_type = self.name()?;
        require(key_type == b"JSON" || key_type == b"HASH" && !self.has_undivided_tag)?;
        self.put_value("ON", key_type);
        self.list("PREFIX", Self::name)?;
        for keyword in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            if self.boolean()? {
                let value = self.name()?;
                self.put_value(keyword, value);
            }
        }
        let score = self.double()?;
        self.put(&format!("SCORE {score}"));
        if let code @ 1.. = usize::try_from(self.number()?).ok()? {
            self.put_value("LANGUAGE", LANGUAGES.split(' ').nth(code)?.as_bytes());
        }
        if self.version >= INDEX_ALL_SINCE && self.boolean()? {
            self.put("INDEXALL ENABLE");
        }
        Some(())
    }

    fn flags(&mut self, flags: u64) -> Option<()> {
        let options =
            HAS_STOP_WORDS | MANY_TEXT_FIELDS | HAS_SYNONYMS | TEMPORARY | ASYNC | SKIPS_INITIAL_SCAN;
        let known = bits(&OMISSIONS) | options | DERIVED_FLAGS;
        OMISSIONS.iter().filter(|(bit, _)| flags & bit == 0).for_each(|(_, word)| self.put(word));
        if flags & MANY_TEXT_FIELDS != 0 {
            self.put("MAXTEXTFIELDS");
        }
        if flags & SKIPS_INITIAL_SCAN != 0 {
            self.put("SKIPINITIALSCAN");
        }
        if flags & HAS_STOP_WORDS != 0 {
            self.list("STOPWORDS", Self::text)?;
        }
        require(flags & !known == 0)
    }

    fn lifetime(&mut self, flags: u64) -> Option<()> {
        let lifetime_ms = self.number()?;
        let is_temporary = flags & TEMPORARY != 0;
        if is_temporary {
            self.put(&format!("TEMPORARY {}", lifetime_ms.div_ceil(1000)));
        }
        require(is_temporary == (lifetime_ms.cast_signed() >= 0))
    }

    /// Returns a command for each group. The file lists the groups of each term.
    fn synonyms(&mut self, index: &'a [u8]) -> Option<Vec<Vec<&'a [u8]>>> {
        let mut commands: BTreeMap<&[u8], Vec<&[u8]>> = BTreeMap::new();
        for _ in 0..self.number()? {
            let term = self.name()?;
            for _ in 0..self.number()? {
                let group = self.name()?;
                let begin = || vec![b"FT.SYNUPDATE".as_slice(), index, group];
                commands.entry(group).or_insert_with(begin).push(term);
            }
        }
        Some(commands.into_values().collect())
    }

    /// Copies a count and its strings.
    fn list(&mut self, keyword: &str, read: fn(&mut Self) -> Option<&'a [u8]>) -> Option<()> {
        let count = self.number()?;
        self.put(&format!("{keyword} {count}"));
        for _ in 0..count {
            let word = read(self)?;
            self.words.push(word.to_vec());
        }
        Some(())
    }

    fn put(&mut self, words: &str) {
        self.words.extend(words.split(' ').map(|word| word.as_bytes().to_vec()));
    }

    fn put_value(&mut self, keyword: &str, value: &[u8]) {
        self.put(keyword);
        self.words.push(value.to_vec());
    }

    fn number(&mut self) -> Option<u64> {
        self.fields.split_off_first().and_then(number)
    }

    fn code_in<T: Copy>(&mut self, table: &[T]) -> Option<T> {
        table.get(usize::try_from(self.number()?).ok()?).copied()
    }

    fn boolean(&mut self) -> Option<bool> {
        self.number().filter(|number| *number <= 1).map(|number| number == 1)
    }

    /// Leaves a field of another kind in its place.
    fn double(&mut self) -> Option<f64> {
        let [Field::Double(number), rest @ ..] = self.fields else { return None };
        self.fields = rest;
        Some(*number)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let [Field::Text(text), rest @ ..] = self.fields else { return None };
        self.fields = rest;
        Some(text.as_slice())
    }

    /// Reads a string that ends with NUL.
    fn name(&mut self) -> Option<&'a [u8]> {
        self.text()?.strip_suffix(&[0])
    }
}

fn bits(table: &[(u64, &str)]) -> u64 {
    table.iter().map(|(bit, _)| *bit).sum()
}
