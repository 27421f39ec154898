//! The leader's metrics about ages and remaining times, with Consul's names. Other servers show NaN.

use metrics::Gauge;
use model::row::CaSettingsV1;
use tls::authority::intermediate_end_ms;

use crate::consensus::{Consensus, LogStart};

pub(crate) struct TimeGauges {
    root_expiry: Gauge,
    signer_expiry: Gauge,
    log_age: Gauge,
    log_start: Option<LogStart>,
}

impl TimeGauges {
    pub(crate) fn new() -> Self {
        Self {
            root_expiry: metrics::gauge!("mesh.active-root-ca.expiry"),
            signer_expiry: metrics::gauge!("mesh.active-signing-ca.expiry"),
            log_age: metrics::gauge!("raft.leader.oldestLogAge"),
            log_start: None,
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "times in milliseconds are below 2^53")]
    pub(crate) async fn measure(&mut self, consensus: &dyn Consensus, now_ms: u64) {
        if !consensus.leadership().get().is_leader {
            for gauge in [&self.root_expiry, &self.signer_expiry, &self.log_age] {
                gauge.set(f64::NAN);
            }
            return;
        }
        let ms_until = |time: Option<u64>| time.map_or(f64::NAN, |ms| ms as f64 - now_ms as f64);

        let authority = consensus.state().service_ca_or_first(&CaSettingsV1::default());
        let root_end = authority.as_ref().and_then(|it| Some(it.active_root()?.not_after_ms));
        let own_end = authority.and_then(|it| intermediate_end_ms(it.intermediate.as_ref()?));
        self.root_expiry.set(ms_until(root_end) / 1_000.0);
        self.signer_expiry.set(ms_until(own_end.or(root_end)) / 1_000.0);

        self.log_start = consensus.log_start(self.log_start).await;
        self.log_age.set(-ms_until(self.log_start.map(|start| start.proposed_ms)));
    }
}
