//! Says what to do about an entry whose provider neither Muster nor an installed program can ask.

use super::discover;
use super::parameters::{self, ENTRY_BYTES_MAX, words};

/// The parameters whose values a message may show. They only select machines.
const PUBLIC: &str = "addr_type address_type category_name credentials_file datacenter domain \
    ecs_cluster ecs_family environment facility insecure insecure_ssl label_key label_value project \
    project_id project_name provider region resource_group service subscription_id tag tag_key \
    tag_name tag_value tenant_id timeout v4 v6 vm_scale_set zone_pattern";

/// The parameters of which a message shows only the name. A word in neither list is hidden as a
/// whole, because it may be a part of a password.
const PRIVATE: &str = "access_key_id access_key_secret account api_key api_token auth_token auth_url \
    client_id endpoint host key_id organization password secret_access_key session_token token url \
    user user_name username";

const HIDDEN: &str = "\u{2026}";

/// Returns the reason why an entry cannot be used, with advice. It contains no secrets.
pub(super) fn unsupported(entry: &str) -> String {
    let is_aws = parameters::provider(entry) == "aws";
    let condition = if is_aws { " with these keys" } else { "" };
    format!("this provider is not supported{condition}; {}", advice(entry))
}

fn advice(entry: &str) -> String {
    let provider = parameters::provider(entry);
    if provider == "k8s" {
        return "use the DNS name of a headless service that selects the servers".to_owned();
    }
    if !discover::has_provider(provider) || entry.len() > ENTRY_BYTES_MAX {
        return "use srv, or exec=/path for a program that prints addresses".to_owned();
    }

    let parameters = words(entry).map(without_secret).collect::<Vec<_>>().join(" ");
    let replacement = format!("exec=/usr/local/bin/discover -q addrs {parameters}");
    let gaps = if parameters.contains(HIDDEN) { ", with your values for \u{2026}" } else { "" };
    format!(
        "install HashiCorp's program discover in the agent's PATH, or name its path as in \
         {replacement:?}{gaps}"
    )
}

fn without_secret(word: &str) -> String {
    match word.split_once('=') {
        // If a quote or a space is missing, the value contains the next parameter.
        Some((key, value)) if is_listed(key, PUBLIC) && !value.contains('=') => word.to_owned(),
        Some((key, _)) if is_listed(key, PUBLIC) || is_listed(key, PRIVATE) => {
            format!("{key}={HIDDEN}")
        }
        _ => HIDDEN.to_owned(),
    }
}

fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_has_the_equal_entry_without_secrets() {
        for (parameters, shown) in [
            ("tag_key=role  tag_value=server", "tag_key=role tag_value=server"),
            (r#"tag_value="a b" region=c"#, r#"tag_value=\"a b\" region=c"#),
            ("secret_access_key=s3cret region=a", "secret_access_key=… region=a"),
            (r#"password="a\" region=s3cret" tag=a"#, "password=… tag=a"),
            ("password = s3cret=", "… … …"),
            ("unknown=s3cret", "…"),
            (r#"tag_key="a token=s3cret"#, "tag_key=…"),
            ("tag_key=a,token=s3cret", "tag_key=…"),
        ] {
            let said = advice(&format!("provider=aws {parameters}"));
            let wanted = format!("\"exec=/usr/local/bin/discover -q addrs provider=aws {shown}\"");
            assert!(said.contains(&wanted) && !said.contains("s3cret"), "{said}");
        }
    }

    #[test]
    fn providers_that_discover_lacks_get_other_advice() {
        assert!(advice("provider=k8s label_selector=\"app = a\"").contains("headless service"));
        assert!(advice("provider=other").starts_with("use srv"));
    }
}
