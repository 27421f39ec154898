//! `provider=aws`.

use serde_json::json;
use support::process::cli;
use support::{PATIENCE, eventually};

use super::mock::{MockRequest, MockServer, page, refusal};
use super::{SECRET, Site, assert_joins};

const KEYS: &str = "region=eu-west-1 access_key_id=s3cret-id secret_access_key=s3cret-key";

/// Starts an EC2 that always lists the site's server.
fn ec2_with_server(site: &Site) -> MockServer {
    let ip = site.network.ip(1);
    MockServer::start(&site.network.ip(9), move |_, _| page(&[&ip], ""))
}

fn entry(ec2: &MockServer, others: &str) -> String {
    format!("provider=aws tag_key=role tag_value=\"a server\" endpoint={} {others}", ec2.url)
}

fn retry_join(ec2: &MockServer, others: &str) -> String {
    format!("-retry-join={}", entry(ec2, others))
}

#[track_caller]
fn assert_signed(request: &MockRequest, key_id: &str, region: &str, session_token: &str) {
    let authorization = request.header("authorization");
    assert!(authorization.contains(&format!("Credential={key_id}/")), "{request:?}");
    assert!(authorization.contains(&format!("/{region}/ec2/aws4_request")), "{request:?}");
    assert_eq!(request.header("x-amz-security-token"), session_token);
}

#[test]
fn one_attempt_gets_through_throttling_and_empty_pages() {
    let site = Site::new();
    let server = site.server();
    let ip = server.ip.clone();
    let ec2 = MockServer::start(&site.network.ip(9), move |_, earlier| match earlier {
        0 | 2 => refusal(503, "RequestLimitExceeded", ""),
        1 => page(&[], "a+b"),
        _ => page(&[&ip], ""),
    });

    let agent = site.agent(&[], &[&retry_join(&ec2, KEYS), "-retry-max=1"]);
    assert_joins(&agent);

    let requests = ec2.requests();
    let has_token = requests.iter().take(4).map(|it| it.body.ends_with("&NextToken=a%2Bb"));
    assert_eq!(has_token.collect::<Vec<_>>(), [false, false, true, true]);
    for filter in ["=tag%3Arole&", "=a+server&", "=running&"] {
        assert!(requests[0].body.contains(filter), "{requests:?}");
    }
    assert_signed(&requests[0], "s3cret-id", "eu-west-1", "");
}

#[test]
fn each_failure_is_explained_and_the_agent_asks_again() {
    let site = Site::new();
    let server = site.server();
    let ip = server.ip.clone();
    let ec2 = MockServer::start(&site.network.ip(9), move |_, earlier| match earlier {
        0 => page(&[], ""),
        1..=50 => page(&[], "endless"),
        51 => (200, " ".repeat(17 << 20)),
        52 => (307, String::new()),
        // A later page that fails does not hide the server on an earlier one.
        53 => page(&[&ip], "next"),
        _ => refusal(403, "UnauthorizedOperation", ""),
    });

    let agent = site.agent(&[], &[&retry_join(&ec2, KEYS)]);
    assert_joins(&agent);

    for message in [
        "no running instance in eu-west-1 has the tag",
        "more than 50 pages",
        "the response is too large",
        "status 307",
        "need the permission ec2:DescribeInstances",
    ] {
        agent.wait_for_log(message);
    }
    assert!(ec2.requests().iter().all(|request| request.line == "POST /"));
}

#[test]
fn servers_join_the_wan_with_the_credentials_of_the_environment() {
    let site = Site::new();
    let _server = site.server();
    let ec2 = ec2_with_server(&site);
    let variables = [
        ("AWS_REGION", "us-east-2"),
        ("AWS_ACCESS_KEY_ID", "s3cret-id"),
        ("AWS_SECRET_ACCESS_KEY", "s3cret-key"),
        ("AWS_SESSION_TOKEN", "s3cret-token"),
    ];

    let join = format!("-retry-join-wan={}", entry(&ec2, ""));
    let other = site.agent(&variables, &["-server", "-bootstrap", "-datacenter=dc2", &join]);
    other.wait_for_leader();
    eventually("both datacenters", || {
        let found = other.json("/v1/catalog/datacenters");
        if found.as_array().map(Vec::len) == Some(2) { Ok(()) } else { Err(found.to_string()) }
    });
    assert_signed(&ec2.requests()[0], "s3cret-id", "us-east-2", "s3cret-token");
}

/// Answers like a metadata service that requires IMDSv2.
fn metadata(request: &MockRequest, _: usize) -> (u16, String) {
    let has_lifetime = !request.header("x-aws-ec2-metadata-token-ttl-seconds").is_empty();
    let body = match request.line.as_str() {
        "PUT /latest/api/token" if has_lifetime => "s3cret-imds".to_owned(),
        _ if request.header("x-aws-ec2-metadata-token") != "s3cret-imds" => {
            return (401, String::new());
        }
        "GET /latest/dynamic/instance-identity/document" => {
            json!({"region": "ap-south-1"}).to_string()
        }
        "GET /latest/meta-data/iam/security-credentials/" => "members\n".to_owned(),
        "GET /latest/meta-data/iam/security-credentials/members" => {
            json!({"AccessKeyId": "s3cret-id", "SecretAccessKey": "s3cret", "Token": "s3cret-token"})
                .to_string()
        }
        _ => return (404, String::new()),
    };
    (200, body)
}

#[test]
fn region_and_role_come_from_the_metadata_service_without_a_proxy() {
    let site = Site::new();
    let _server = site.server();
    let ec2 = ec2_with_server(&site);
    let service = MockServer::start(&site.network.ip(9), metadata);
    let proxy = MockServer::start(&site.network.ip(9), |_, _| (502, String::new()));
    let variables = [
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", service.url.as_str()),
        ("AWS_EC2_METADATA_DISABLED", "false"),
        ("HTTP_PROXY", proxy.url.as_str()),
        ("NO_PROXY", ""),
    ];

    let agent = site.agent(&variables, &[&retry_join(&ec2, "")]);
    assert_joins(&agent);
    assert_signed(&ec2.requests()[0], "s3cret-id", "ap-south-1", "s3cret-token");
    assert!(proxy.requests().is_empty());
}

#[test]
fn a_disabled_metadata_service_is_not_asked() {
    let site = Site::new();
    let ec2 = ec2_with_server(&site);
    let service = MockServer::start(&site.network.ip(9), metadata);

    // The harness disables it.
    let variables = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", service.url.as_str())];
    let mut agent = site.agent(&variables, &[&retry_join(&ec2, "region=a"), "-retry-max=1"]);
    assert!(!agent.wait(PATIENCE).success());

    agent.wait_for_log("has credentials, and AWS_EC2_METADATA_DISABLED forbids");
    assert!(service.requests().is_empty() && ec2.requests().is_empty());
}

#[test]
fn secrets_that_ec2_repeats_appear_nowhere() {
    let site = Site::new();
    let ec2 = MockServer::start(&site.network.ip(9), |request, earlier| match earlier {
        0 => refusal(400, request.header("x-amz-security-token"), ""),
        1 => (200, format!("<s3cret>{request:?}</s3cret-key>")),
        _ => refusal(401, "AuthFailure", &format!("{request:?} s3cret-key")),
    });
    let file = site.dir.path().join("join.json");
    let write = |token: &str| {
        let entries = [
            entry(&ec2, &format!("{KEYS} session_token={token}")),
            entry(&ec2, "secret_access_key=\"s3cret {{"),
        ];
        std::fs::write(&file, json!({"retry_join": entries}).to_string()).expect("written");
    };

    write("s3cret-token");
    let agent = site.agent(&[], &[&format!("-config-file={}", file.display())]);
    agent.wait_for_log("AuthFailure: check the credentials");
    write("s3cret-other");

    let mut shown = Vec::new();
    for command in ["reload", "doctor", "info"] {
        let (_, out, error) = agent.command(&[command], &[]);
        shown.push(out + &error);
    }
    for path in ["self", "host", "metrics", "members"] {
        shown.push(agent.json(&format!("/v1/agent/{path}")).to_string());
    }
    shown.push(agent.wait_for_log("a double quote is not closed"));
    for text in shown {
        assert!(!text.contains(SECRET), "{text}");
    }
}

#[test]
fn a_flag_without_quotes_is_refused_without_showing_its_secrets() {
    let (code, _, error) =
        cli(&["agent", "-retry-join", "provider=aws", "secret_access_key=s3cret"]);
    assert!(code != 0 && error.contains("Put quotes") && !error.contains(SECRET), "{error}");
}

#[test]
fn clients_cannot_make_an_agent_ask_a_cloud() {
    let site = Site::new();
    let server = site.server();
    let ec2 = ec2_with_server(&site);

    for entry in [entry(&ec2, KEYS), entry(&ec2, "service=ecs")] {
        let (code, _, error) = server.command(&["join"], &[&entry]);
        assert!(code != 0 && error.contains("only in the configuration"), "{error}");
    }
    assert!(ec2.requests().is_empty());
    assert!(!server.tail().contains(SECRET), "{}", server.tail());
}
