//! The names of the command categories.

use shoal_protocol::command::Categories;

/// All categories with their names, in the order of ACL CAT. The names begin with `@`.
pub fn categories() -> impl Iterator<Item = (Categories, &'static str)> {
    (0..u32::BITS).filter_map(|bit| {
        let category = Categories(1 << bit);
        category.names().next().map(|name| (category, name))
    })
}

/// The category with this name, ignoring case. The name begins with `@`.
pub fn category_named(wanted: &[u8]) -> Option<Categories> {
    categories().find(|(_, name)| name.as_bytes().eq_ignore_ascii_case(wanted)).map(|(category, _)| category)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn categories_have_names() {
        let names: Vec<&str> = categories().map(|(_, name)| name).collect();
        assert_eq!((names.len(), names[0], names[21]), (30, "@keyspace", "@scripting"));
        assert_eq!(category_named(b"@Write"), Some(Categories::WRITE));
        assert_eq!(category_named(b"@all"), None, "this name means no single category");
    }
}
