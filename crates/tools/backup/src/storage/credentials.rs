//! Checks the variables that choose the credentials for S3.
//! With an incomplete set, `object_store` would ask the EC2 instance.

use shoal_source::{Outcome, fail};

const TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";

/// Returns the token of a container's role, if the library needs it in a file.
/// `variable` reads the environment.
///
/// # Errors
/// The variables name no whole source, and the role of the instance is not wanted.
pub(super) fn token_for_file(
    variable: impl Fn(&str) -> Option<String>,
    uses_instance_role: bool,
) -> Outcome<Option<String>> {
    let has = |name: &str| variable(name).is_some();
    if has("AWS_ACCESS_KEY_ID")
        || has("AWS_WEB_IDENTITY_TOKEN_FILE") && has("AWS_ROLE_ARN")
        || has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        || has("AWS_CONTAINER_CREDENTIALS_FULL_URI") && has("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
        || uses_instance_role
    {
        Ok(None)
    } else if has("AWS_CONTAINER_CREDENTIALS_FULL_URI") {
        Ok(Some(variable(TOKEN).unwrap_or_default()))
    } else if has("AWS_WEB_IDENTITY_TOKEN_FILE") {
        fail!(Refused: "AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN.")
    } else {
        fail!(Refused: "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a role of the container, or --instance-role.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(names: &[&str]) -> Outcome<Option<String>> {
        token_for_file(|name| names.contains(&name).then(|| "value".to_owned()), false)
    }

    #[test]
    fn an_incomplete_source_does_not_lead_to_the_instance() {
        assert!(with(&[]).is_err() && with(&["AWS_WEB_IDENTITY_TOKEN_FILE"]).is_err());
        assert_eq!(with(&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"]), Ok(None));
        assert_eq!(with(&["AWS_CONTAINER_CREDENTIALS_FULL_URI", TOKEN]), Ok(Some("value".to_owned())));
        assert_eq!(with(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"]), Ok(Some(String::new())));
        assert_eq!(token_for_file(|_| None, true), Ok(None));
    }
}
