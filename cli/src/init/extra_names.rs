//! Further names and addresses in the certificates of all servers, such as those of a load balancer.

use std::net::IpAddr;

use cmdline::flags::invalid;

use crate::offline::certificates;

/// Maximum number of names and addresses.
const NAMES_MAX: usize = 32;

/// Valid DNS names in lower case, and IP addresses.
#[derive(Default)]
pub(super) struct ExtraNames(Vec<String>);

impl ExtraNames {
    /// Adds names, of which each text can have several with commas between them.
    pub(super) fn add(&mut self, lists: &[String]) -> Result<(), String> {
        for text in lists.iter().flat_map(|list| list.split(',')) {
            let name = normalized(text);
            if !is_address(&name) && !certificates::is_dns_name(&name) {
                return Err(invalid(
                    text,
                    "extra-name",
                    "write a DNS name or an IP address, without a port",
                ));
            }
            if !self.0.contains(&name) {
                self.0.push(name);
            }
            if self.0.len() > NAMES_MAX {
                return Err(format!("-extra-name: there are more than {NAMES_MAX} names"));
            }
        }
        Ok(())
    }

    /// Returns whether the name was there.
    pub(super) fn remove(&mut self, text: &str) -> bool {
        let name = normalized(text);
        self.0.extract_if(.., |own| *own == name).count() > 0
    }

    pub(super) fn all(&self) -> &[String] {
        &self.0
    }

    /// Returns the addresses, and the DNS names.
    pub(super) fn by_kind(&self) -> (Vec<String>, Vec<String>) {
        self.0.iter().cloned().partition(|name| is_address(name))
    }
}

fn normalized(text: &str) -> String {
    match text.trim().parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) => text.trim().trim_end_matches('.').to_ascii_lowercase(),
    }
}

fn is_address(name: &str) -> bool {
    name.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_and_kept_once() {
        let mut names = ExtraNames::default();
        names
            .add(&["10.0.0.9, Nacos.Example.com.".into(), "::ffff:10.0.0.9".into()])
            .expect("valid");
        assert_eq!(names.by_kind(), (vec!["10.0.0.9".into()], vec!["nacos.example.com".into()]));
        assert!(names.remove("NACOS.example.com") && !names.remove("server-1"));

        let many = Vec::from_iter((0..=NAMES_MAX).map(|it| format!("n{it}"))).join(",");
        for text in ["", "10.0.0.9:8848", "https://a", "10.0.0.999", "a b", "é", &many] {
            assert!(names.add(&[text.into()]).is_err(), "{text}");
        }
    }
}
