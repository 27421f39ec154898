//! When certificates expire, and when to warn about it.

use std::time::Duration;

use model::text::date::rfc3339;
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;

/// Warnings begin this long before a certificate expires, but only in the last tenth of its life.
/// So certificates that live for days and are renewed in time cause none.
const WARNING_PERIOD: Duration = Duration::from_secs(30 * 24 * 3_600);

/// The purpose of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateRole {
    /// This agent shows it to its peers.
    Agent,
    /// It signs the certificates of agents.
    Authority,
}

/// The period in which a certificate that this agent depends on is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateLifetime {
    /// The purpose of the certificate.
    pub role: CertificateRole,
    /// Start of the period, since the Unix epoch.
    pub begins: Duration,
    /// End of the period, since the Unix epoch.
    pub ends: Duration,
    /// Where the certificate is, such as `in /etc/muster/agent.pem`.
    pub place: String,
}

/// A certificate with the place where it is, such as `in /etc/muster/agent.pem`.
pub(crate) type LocatedCertificate<'a> = (&'a CertificateDer<'static>, String);

impl CertificateLifetime {
    /// Returns the lifetimes of an agent's certificate and of the authorities above it. `chain`
    /// begins with the agent's certificate.
    ///
    /// Other authorities are left out, because bundles often contain expired ones that nothing
    /// needs. If `chain` leads to none of `trusted`, the one that expires last stands for them.
    pub(crate) fn all(
        chain: &[LocatedCertificate<'_>],
        trusted: &[LocatedCertificate<'_>],
    ) -> Vec<Self> {
        let (mut chain, trusted) = (parsed(chain), parsed(trusted));
        let mut found = Vec::new();
        let mut roots: Vec<_> = trusted.iter().collect();
        let mut next = (!chain.is_empty()).then(|| chain.remove(0));
        while let Some(current) = next.take() {
            let role = match found.is_empty() {
                true => CertificateRole::Agent,
                false => CertificateRole::Authority,
            };
            found.push(Self::of(role, &current));
            let is_issuer = |other: &ParsedCertificate<'_>| {
                other.0.subject().as_raw() == current.0.issuer().as_raw()
            };
            if trusted.iter().any(is_issuer) {
                roots.retain(|root| is_issuer(root));
            } else {
                next = chain.iter().position(is_issuer).map(|at| chain.remove(at));
            }
        }
        let roots = roots.into_iter().map(|root| Self::of(CertificateRole::Authority, root));
        found.extend(roots.max_by_key(|root| root.ends));
        found
    }

    fn of(role: CertificateRole, (certificate, place): &ParsedCertificate<'_>) -> Self {
        let time = |time: ASN1Time| Duration::from_secs(time.timestamp().try_into().unwrap_or(0));
        let validity = certificate.validity();
        let (begins, ends) = (time(validity.not_before), time(validity.not_after));
        Self { role, begins, ends, place: (*place).to_owned() }
    }

    /// Returns a warning if the certificate is not valid or expires soon. `now` is the time since
    /// the Unix epoch. The text changes only when the certificate expires.
    pub fn warning(&self, now: Duration) -> Option<String> {
        let date = |time: Duration| rfc3339(time.as_secs().saturating_mul(1_000));
        let period = WARNING_PERIOD.min(self.ends.saturating_sub(self.begins) / 10);
        let problem = if now > self.ends {
            format!("expired at {}; replace it", date(self.ends))
        } else if now < self.begins {
            format!("is not valid before {}; check the clock", date(self.begins))
        } else if self.ends - now < period {
            format!("expires at {}; replace it before then", date(self.ends))
        } else {
            return None;
        };
        let subject = match self.role {
            CertificateRole::Agent => "certificate",
            CertificateRole::Authority => "certificate authority",
        };
        Some(format!("the {subject} {} {problem}", self.place))
    }
}

type ParsedCertificate<'a> = (X509Certificate<'a>, &'a str);

fn parsed<'a>(certificates: &'a [LocatedCertificate<'_>]) -> Vec<ParsedCertificate<'a>> {
    let mut found = Vec::new();
    for (der, place) in certificates {
        if let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) {
            found.push((certificate, place.as_str()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_begin_in_the_last_tenth_and_the_last_thirty_days() {
        let hours = |hours: u64| Duration::from_secs(hours * 3_600);
        for (ends, now, wanted) in [
            (8_760, 8_039, ""),
            (8_760, 8_041, "the certificate in a.pem expires at 1971-01-01T00:00:00Z; replace"),
            (8_760, 8_761, "expired at 1971-01-01T00:00:00Z"),
            (73, 65, ""),
            (73, 66, "expires at"),
            (73, 0, "is not valid before 1970-01-01T01:00:00Z"),
        ] {
            let (role, place) = (CertificateRole::Agent, "in a.pem".to_owned());
            let lifetime = CertificateLifetime { role, begins: hours(1), ends: hours(ends), place };
            let found = lifetime.warning(hours(now)).unwrap_or_default();
            assert!(found.contains(wanted) && found.is_empty() == wanted.is_empty(), "{found}");
        }
    }
}
