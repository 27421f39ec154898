//! The whole life of a cluster from `init`, with the commands of the manual's page on maintaining it.
//!
//! `MUSTER_TEST_EARLIER` can name the program of an earlier release. That one then creates the cluster,
//! and runs its agents until the upgrade.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;
use support::process::program;
use support::{Muster, Network, dns, eventually};

use crate::secure_setup::{Machine, command_blocks, expect_output, repository_file, shell};

/// The administrator's machine, and the servers.
struct Operator<'a> {
    dir: &'a Path,
    /// The command that sets the variables, and the one that installs and starts `server-1`.
    source: &'a str,
    start: &'a str,
    servers: Vec<(Machine, Muster)>,
}

impl Operator<'_> {
    /// Runs commands until they succeed with these texts.
    fn run(&self, commands: &str, texts: &[&str]) {
        expect_output(self.dir, &format!("{}\n{commands}", self.source), texts);
    }

    /// Installs a folder on a new machine, and starts its agent.
    fn start(&self, folder: &str, ip: &str, program: &str, args: &[&str]) -> (Machine, Muster) {
        let _ = fs::remove_dir_all(self.dir.join(ip));
        let machine = Machine::new(self.dir, ip);
        let command = self.start.replace("server-1", folder);
        let mut agent = machine.prepare(&self.dir.join("muster-cluster"), &command, args);
        agent.use_program(program);
        agent.start();
        (machine, agent)
    }

    fn start_servers(&mut self, ips: [&str; 3], program: &str) {
        let servers =
            (1..).zip(ips).map(|(n, ip)| self.start(&format!("server-{n}"), ip, program, &[]));
        self.servers = servers.collect();
    }

    fn reload_servers(&self, command: &str) {
        for (number, (machine, server)) in (1..).zip(&self.servers) {
            machine.install(
                &self.dir.join("muster-cluster"),
                &command.replace("server-1", &format!("server-{number}")),
            );
            self.run(&format!("muster reload -http-addr={}", server.address()), &[]);
        }
    }
}

/// Asks an agent's DNS, and tries to take a lock that is held, until `is_over` is set.
fn keep_using(agent_ip: &str, token: &str, rival: &str, is_over: &AtomicBool) {
    let (address, path) =
        (format!("{agent_ip}:8500"), format!("/v1/kv/lock?acquire={rival}&token={token}"));
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let response = support::http::http(&address, "PUT", &path, b"");
                assert!(
                    !response.is_ok_and(|it| it.text().trim() == "true"),
                    "the lock has two holders"
                );
                std::thread::sleep(Duration::from_millis(200));
            }
        });
        while !is_over.load(Ordering::Relaxed) {
            assert_eq!(
                dns::addresses(agent_ip, "web.service.consul"),
                ("NOERROR".into(), vec![agent_ip.into()])
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    });
}

/// Ends [`keep_using`], also after a failure.
struct EndOfUse<'a>(&'a AtomicBool);

impl Drop for EndOfUse<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "this variable is an argument of the test")]
fn keys_servers_and_releases_are_replaced_and_all_servers_are_lost() {
    let (temporary, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let (dir, [a, b, c, d, client_ip]) = (temporary.path(), [1, 2, 3, 4, 5].map(|n| network.ip(n)));
    let earlier = std::env::var("MUSTER_TEST_EARLIER").unwrap_or_else(|_| program().to_owned());
    let blocks =
        command_blocks(&repository_file("docs/operating/maintaining.md").replace("10.0.0.4", &d));
    let [
        source,
        gossip,
        master,
        reload,
        rewrap,
        certificates,
        _authority,
        _tokens,
        _delete_tokens,
        _adapter,
        _restart,
        replace,
        start,
        doctor,
        health,
        save,
        update,
        restore,
        _retire,
    ] = &blocks[..]
    else {
        panic!("{blocks:?}")
    };
    shell(dir, &format!("{earlier} init -master-key -backups {a} {b} {c}")).expect("written");
    let mut operator = Operator { dir, source, start, servers: Vec::new() };
    operator.start_servers([&a, &b, &c], &earlier);
    operator.run("muster init -finish", &["All tokens"]);
    let (client_machine, mut client) = operator.start(
        "clients",
        &client_ip,
        &earlier,
        &["-node=app", &format!("-bind={client_ip}")],
    );
    operator.run("muster appconfig publish -secret shop/db.txt opensesame", &[]);
    let token =
        fs::read_to_string(dir.join("muster-cluster/admin/management.token")).expect("a token");
    let token = token.trim();
    let put = |path: &str| {
        eventually(path, || client.http("PUT", &format!("/v1/{path}token={token}"), "").try_json())
    };
    operator.run(&format!("muster services register -http-addr={client_ip}:8500 -name=web"), &[]);
    let [holder, rival] =
        [(); 2].map(|()| put("session/create?")["ID"].as_str().expect("an id").to_owned());
    assert_eq!(put(&format!("kv/lock?acquire={holder}&")), json!(true));
    expect_output(
        dir,
        &format!("dig +short @{client_ip} -p 8600 web.service.consul"),
        &[&client_ip],
    );

    let is_over = AtomicBool::new(false);
    std::thread::scope(|threads| {
        threads.spawn(|| keep_using(&client_ip, token, &rival, &is_over));
        let _end = EndOfUse(&is_over);
        let old_key =
            shell(dir, "grep ^encrypt muster-cluster/clients/muster.hcl | cut -d '\"' -f 2")
                .expect("a key");
        operator.run(gossip, &["All members encrypt with a new gossip key"]);
        operator.run(
            "muster keyring -list | grep -F \"$(cat muster-cluster/admin/gossip.key) [4/4]\"",
            &[],
        );
        assert_eq!(
            shell(
                dir,
                &format!("{source}\nmuster keyring -list | grep -cF {} || true", old_key.trim())
            ),
            Ok("0\n".into())
        );

        // `doctor` would name an agent whose setting still has the old key.
        client_machine.install(&dir.join("muster-cluster"), &reload.replace("server-1", "clients"));
        operator.run(&format!("muster reload -http-addr={client_ip}:8500"), &[]);

        operator.run(master, &["Wrote the folders"]);
        operator.reload_servers(reload);
        operator.run(&format!("{rewrap} 2>&1"), &["master key ", " in use"]);
        // Only the new key remains, so a server with an old folder could read no secret file.
        shell(dir, "sed -i 1d muster-cluster/admin/master.keys").expect("edited");
        operator.run(certificates, &[]);
        operator.reload_servers(reload);
        let log = fs::read_to_string(&operator.servers[0].1.log).expect("a log");
        assert!(earlier != program() || !log.contains("setting=encrypt"), "{log}");
        let certificate =
            fs::read_to_string(dir.join("muster-cluster/server-2/server.pem")).expect("a file");
        expect_output(
            dir,
            &format!("openssl s_client -connect {b}:8501 || true"),
            &[certificate.trim()],
        );

        operator.servers[0].1.kill();
        operator.run(&format!("{doctor} || true"), &["server-1 has failed"]);
        operator.run(replace, &[&format!("# on {d}"), "All tokens"]);
        operator.servers[0] = operator.start("server-1", &d, &earlier, &[]);
        operator.run(
            health,
            &[
                "Healthy:                      true",
                &format!("{d}:8300"),
                "Failure Tolerance:            1",
            ],
        );

        for number in 0..3 {
            let server = &mut operator.servers[number].1;
            server.signal(libc::SIGTERM);
            server.wait(support::PATIENCE);
            server.use_program(program());
            server.start();
            server.wait_for_leader();
            operator.run(
                health,
                &["Healthy:                      true", "Failure Tolerance:            1"],
            );
        }
        operator.run(&format!("{doctor} >&2"), &[]);

        operator.run(save, &[]);
        operator.servers.clear();
        operator
            .run(update, &["for empty servers", "snapshot restore FILE\n\n3. Create the tokens"]);
        operator.start_servers([&d, &b, &c], program());
        operator.run(restore, &["Restored snapshot", "All tokens"]);
        operator.run("muster appconfig get shop/db.txt", &["opensesame"]);
        operator
            .run(&format!("muster kv get -http-addr={client_ip}:8500 -detailed lock"), &[&holder]);
        operator.run(&format!("{doctor} >&2"), &[]);
    });

    // A new client agent joins with the folder that was written last.
    client.kill();
    let _other = operator.start(
        "clients",
        &network.ip(6),
        program(),
        &["-node=other", &format!("-bind={}", network.ip(6))],
    );
    operator.run("muster catalog nodes", &["other"]);

    // A further server gets a token, which goes with it.
    operator.run(
        &format!("muster init -update {a}\nmuster init -finish"),
        &["agent of server-4", "Added the new servers"],
    );
    operator
        .run("muster init -update -remove=server-4\nmuster init -finish", &["Deleted the token"]);
}
