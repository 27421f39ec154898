//! Tests what the DNS server answers while no server can be reached, also after a restart.

use std::sync::Arc;
use std::time::Duration;

use cluster::ClusterSettings;
use cluster::fake::{self, policy, until_closed};
use cluster::last_known::OutagePolicy;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;
use model::backend::Backend;
use rt::Tasks;

use crate::config::DnsSettings;
use crate::dns::DnsSockets;

use super::fixture::{DnsFixture, LIMIT, Servers, fixture_with_policy, udp, until_answers, web};
use super::{Catalog, question};

fn start(
    servers: Servers,
    policy: impl FnOnce(Arc<dyn Backend>, &Tasks) -> OutagePolicy,
) -> DnsFixture {
    let listeners = DnsSockets::bind(&[([127, 0, 0, 1], 0).into()]).expect("a free port");
    fixture_with_policy(listeners, servers, DnsSettings::default(), policy)
}

/// Disconnects all servers, and skips the time in which the agent still looks for them.
async fn disconnect(servers: &Servers) {
    servers.set_answering(false);
    servers.fake.set_link(false, false);
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(2)).await;
    tokio::time::resume();
}

fn code(answer: &Message) -> ResponseCode {
    answer.metadata.response_code
}

#[tokio::test]
async fn a_restarted_agent_answers_earlier_questions_without_servers() {
    let folder = tempfile::tempdir().expect("a folder");
    let data_dir = Some(folder.path().to_owned());
    let config = ClusterSettings { server: false, data_dir, ..fake::settings() };
    let catalog = Catalog { queries: [("web", ["web", "", "dc1"])].into(), ..web(2) };
    let asked = ["web.service.consul", "web.query.consul", "foo.node.consul"]
        .map(|name| question(name, RecordType::A));
    let agent = start(Servers::new(catalog), |backend, tasks| policy(backend, &config, tasks));
    for asked in &asked {
        assert_eq!(code(&udp(agent.address, asked).await), ResponseCode::NoError);
    }
    agent.tasks.stop_and_wait(LIMIT).await;
    drop(agent);
    until_closed(folder.path()).await;

    let servers = Servers::new(web(1));
    disconnect(&servers).await;
    let agent = start(servers, |backend, tasks| policy(backend, &config, tasks));
    for (asked, answers) in asked.iter().zip([2, 2, 1]) {
        assert_eq!(udp(agent.address, asked).await.answers.len(), answers);
    }
    let never = question("db.service.consul", RecordType::A);
    assert_eq!(code(&udp(agent.address, &never).await), ResponseCode::ServFail);
    // The servers are back, and one instance is gone.
    agent.servers.fake.set_link(true, true);
    agent.servers.set_answering(true);
    until_answers(agent.address, &asked[0], 1).await;
    assert_eq!(code(&udp(agent.address, &never).await), ResponseCode::NXDomain);
}

/// Each of the two reads may wait for servers, and the client should not wait twice.
#[tokio::test]
async fn the_traffic_rules_of_a_known_service_are_read_together_with_its_instances() {
    let folder = tempfile::tempdir().expect("a folder");
    let data_dir = Some(folder.path().to_owned());
    let config = ClusterSettings { server: false, data_dir, ..fake::settings() };
    let node = question("foo.node.consul", RecordType::A);
    let service = question("web.service.consul", RecordType::A);
    let agent = start(Servers::new(web(2)), |backend, tasks| policy(backend, &config, tasks));
    until_answers(agent.address, &node, 1).await;
    until_answers(agent.address, &service, 2).await;
    agent.tasks.stop_and_wait(LIMIT).await;
    drop(agent);
    until_closed(folder.path()).await;

    let servers = Servers::new(web(1));
    servers.set_answering(false);
    let agent = start(servers, |backend, tasks| policy(backend, &config, tasks));
    // This answer shows that the agent has read its file. From now on, reads wait for the leader.
    until_answers(agent.address, &node, 1).await;
    let settings = DnsSettings { allow_stale: false, ..DnsSettings::default() };
    agent.settings.send_replace(Arc::new(settings));

    let mistyped = question("web.service.nowhere.consul", RecordType::A);
    let asking = async {
        tokio::join!(udp(agent.address, &mistyped), udp(agent.address, &service)).1.answers.len()
    };
    let releasing = async {
        while agent.servers.rules.request_count() == 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        agent.servers.set_answering(true);
    };
    let both = tokio::time::timeout(LIMIT, async { tokio::join!(asking, releasing).0 });

    assert_eq!(both.await.expect("the rules are read"), 1, "the answer is the last known one");
    assert!(agent.servers.rules.requests().iter().all(|request| request.dc.is_empty()));
}

#[tokio::test]
async fn nothing_is_answered_if_no_token_may_be_trusted_without_servers() {
    let agent = start(Servers::new(web(2)), |_, _| OutagePolicy::Nothing);
    let asked = question("web.service.consul", RecordType::A);
    until_answers(agent.address, &asked, 2).await;
    disconnect(&agent.servers).await;
    assert_eq!(code(&udp(agent.address, &asked).await), ResponseCode::ServFail);
    agent.servers.fake.set_link(true, true);
    agent.servers.set_answering(true);
    until_answers(agent.address, &asked, 2).await;
}
