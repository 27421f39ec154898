//! Tests of services whose address the machine has lost.

use std::net::IpAddr;

use super::*;
use crate::local::MachineAddresses;

const OLD: [IpAddr; 1] = [IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 11))];
const MARK: &str = "_service_maintenance:pinned:lost-address";

#[tokio::test(start_paused = true)]
async fn a_service_is_out_of_use_until_it_or_the_machine_has_a_working_address() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    let look = |present: &[IpAddr], lost: &[IpAddr]| {
        let stranded = fixture.local.follow_addresses(MachineAddresses { present, lost });
        (stranded.len(), fixture.ids())
    };
    let out = (1, vec![MARK.to_owned()]);
    fixture.service(&json!({"Name": "pinned", "Address": "10.0.0.11"})).await;
    fixture.service(&json!({"Name": "elsewhere", "Address": "10.0.0.12"})).await;
    fixture.service(&json!({"Name": "plain"})).await;

    assert_eq!(look(&[], &[]), (0, vec![]), "the machine never had the address");
    assert_eq!(look(&[], &OLD), out);
    assert_eq!(look(&[], &[]), out, "a new process knows only the check");
    assert_eq!(look(&OLD, &[]), (0, vec![]));

    assert_eq!(look(&[], &OLD), out);
    fixture.service(&json!({"Name": "pinned", "Address": "10.0.0.13"})).await;
    assert_eq!(look(&[], &OLD), (0, vec![]));
    fixture.stop().await;
}
