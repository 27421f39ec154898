//! `TokenNameFormat`: the names of the tokens that an auth method creates.

use model::acl::AclLabel;
use model::row::AclAuthMethodV1;

use super::attributes::LoginAttributes;
use crate::expression::{self, ExpressionVariables};

/// Maximum size of a name in bytes.
const NAME_BYTES_MAX: usize = 1_024;

struct NameVariables<'a> {
    method: &'a AclAuthMethodV1,
    attributes: &'a LoginAttributes,
}

impl ExpressionVariables for NameVariables<'_> {
    fn variable(&self, name: &str) -> Option<&str> {
        match name {
            "auth_method_type" => Some(&self.method.kind),
            "auth_method_name" => Some(&self.method.name),
            _ => self.attributes.variable(name),
        }
    }
}

/// Returns the name of a login's token. It is empty if the method has no format.
pub(crate) fn token_name(
    method: &AclAuthMethodV1,
    attributes: &LoginAttributes,
) -> Result<String, String> {
    let format = AclLabel::of(&method.description).name;
    expression::render(format, &NameVariables { method, attributes }, &mut { NAME_BYTES_MAX })
        .map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tests::{key, method};
    use super::super::{Method, check_method};
    use super::*;

    #[test]
    fn a_name_has_the_method_and_the_values_of_the_login() {
        let public = key().public_key_pem();
        let config = json!({"JWTValidationPubKeys": [public], "ClaimMappings": {"job": "job"}});
        let with_format = |name| AclAuthMethodV1 {
            description: AclLabel { description: "CI", name }.stored(),
            ..method("jwt", &config)
        };

        let row = with_format("${auth_method_type}-${auth_method_name}-${value.job}");
        let job = [("job".into(), "deploy".into())].into();
        let login = Method::parse(&row).expect("valid").sample().with_texts("value", job);
        assert_eq!(token_name(&row, &login).as_deref(), Ok("jwt-idp-deploy"));
        assert_eq!(token_name(&with_format(""), &login).as_deref(), Ok(""));

        let error = check_method(&with_format("${value.none}")).expect_err("unknown");
        assert!(error.to_string().contains("TokenNameFormat"), "{error}");
    }
}
