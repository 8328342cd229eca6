//! The access of a directive to its field of [`Config`], whatever type that has.

use crate::Config;
use crate::kind::Kind;
use crate::value::{RewrittenLine, Source, Value};

/// The methods of [`Value`] for one field. Each takes that field from its configurations.
pub(crate) trait AnyField: Sync {
    fn assign(
        &self,
        config: &mut Config,
        kind: &Kind,
        arguments: &[Vec<u8>],
        source: Source,
    ) -> Result<(), String>;
    fn show(&self, config: &Config, kind: &Kind) -> Vec<u8>;
    fn rewrite(&self, config: &Config, name: &str, default: &Config, kind: &Kind) -> Vec<RewrittenLine>;
    fn rewrite_after_include(
        &self,
        config: &Config,
        name: &str,
        included: &Config,
        kind: &Kind,
    ) -> Vec<RewrittenLine>;
    fn copy(&self, to: &mut Config, from: &Config);
    fn is_equal(&self, left: &Config, right: &Config) -> bool;
}

pub(crate) struct Field<T> {
    pub read: fn(&Config) -> &T,
    pub write: fn(&mut Config) -> &mut T,
}

impl<T: Value> AnyField for Field<T> {
    fn assign(
        &self,
        config: &mut Config,
        kind: &Kind,
        arguments: &[Vec<u8>],
        source: Source,
    ) -> Result<(), String> {
        (self.write)(config).assign(kind, arguments, source)
    }

    fn show(&self, config: &Config, kind: &Kind) -> Vec<u8> {
        (self.read)(config).show(kind)
    }

    fn rewrite(&self, config: &Config, name: &str, default: &Config, kind: &Kind) -> Vec<RewrittenLine> {
        (self.read)(config).rewrite(name, (self.read)(default), kind)
    }

    fn rewrite_after_include(
        &self,
        config: &Config,
        name: &str,
        included: &Config,
        kind: &Kind,
    ) -> Vec<RewrittenLine> {
        (self.read)(config).rewrite_after_include(name, (self.read)(included), kind)
    }

    fn copy(&self, to: &mut Config, from: &Config) {
        (self.write)(to).clone_from((self.read)(from));
    }

    fn is_equal(&self, left: &Config, right: &Config) -> bool {
        (self.read)(left) == (self.read)(right)
    }
}
