//! Follows the instructions for a secure setup: those that `init` prints, and the manual's page on
//! production and its example for HTTPS. A temporary folder stands for each machine.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use support::process::{cli, program};
use support::{Muster, Network, dns, eventually};

const CONFIG_DIR: &str = "/etc/muster.d";
const RESTART: &str = "sudo systemctl restart muster";

/// Runs shell commands in `dir`. Returns their output, or their error if one of them fails.
pub(crate) fn shell(dir: &Path, script: &str) -> Result<String, String> {
    let bin = Path::new(program()).parent().expect("a folder");
    let done = Command::new("sh")
        .args(["-e", "-c", script])
        .current_dir(dir)
        .env_clear()
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("PATH", format!("{}:/usr/local/bin:/usr/bin:/bin", bin.display()))
        .stdin(Stdio::null())
        .output()
        .expect("sh runs");
    match done.status.success() {
        true => Ok(String::from_utf8_lossy(&done.stdout).into_owned()),
        false => Err(format!("{script}: {}", String::from_utf8_lossy(&done.stderr))),
    }
}

/// Returns the blocks of indented lines in a text, without the indentation and without code in
/// fences.
pub(crate) fn command_blocks(text: &str) -> Vec<String> {
    let blocks = text.split("\n\n").filter(|block| block.starts_with("    "));
    blocks.map(|block| block.lines().map(str::trim).collect::<Vec<_>>().join("\n")).collect()
}

pub(crate) fn repository_file(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}

fn files(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).expect("a folder").map(|entry| entry.expect("an entry").path()).collect()
}

/// A machine on which the package is installed.
pub(crate) struct Machine {
    ip: String,
    pub(crate) root: PathBuf,
    /// Stands for [`CONFIG_DIR`].
    config_dir: String,
}

impl Machine {
    pub(crate) fn new(dir: &Path, ip: &str) -> Self {
        let root = dir.join(ip);
        let config_dir = format!("{}/etc", root.display());
        fs::create_dir_all(&config_dir).expect("a folder");
        let machine = Self { ip: ip.to_owned(), root, config_dir };
        machine.write("muster.hcl", &repository_file("packaging/muster.hcl"));
        machine
    }

    /// Writes a configuration file, with the paths of this machine.
    fn write(&self, name: &str, text: &str) {
        let data = format!("{}/data", self.root.display());
        let text = text.replace(CONFIG_DIR, &self.config_dir).replace("/var/lib/muster", &data);
        fs::write(Path::new(&self.config_dir).join(name), text).expect("written");
    }

    /// Runs a command that installs files from `from`, up to its call of `systemctl`.
    pub(crate) fn install(&self, from: &Path, command: &str) {
        let (install, _) = command.split_once("sudo systemctl").expect("a reload or a restart");
        let install = install.replace("sudo ", "").replace("-o muster ", "");
        let install = install.replace(CONFIG_DIR, &self.config_dir);
        shell(from, &format!("{install} true")).expect("installed");
        let installed = fs::read_to_string(Path::new(&self.config_dir).join("muster.hcl"));
        self.write("muster.hcl", &installed.expect("a file"));
    }

    /// Runs a command that installs files from `from` and then restarts the service.
    fn start(&self, from: &Path, command: &str, args: &[&str]) -> Muster {
        let mut agent = self.prepare(from, command, args);
        agent.start();
        agent
    }

    /// Like [`Machine::start`], but leaves the start to the caller.
    pub(crate) fn prepare(&self, from: &Path, command: &str, args: &[&str]) -> Muster {
        assert!(command.replace(" --no-block", "").ends_with(RESTART), "{command}");
        self.install(from, command);
        let unit = repository_file("packaging/systemd/muster.service");
        assert!(unit.contains(&format!("/muster agent -config-dir={CONFIG_DIR}\n")), "{unit}");
        // The machines of this test cannot all listen on 127.0.0.1.
        let mut all =
            vec![format!("-config-dir={}", self.config_dir), format!("-client={}", self.ip)];
        all.extend(args.iter().map(|arg| (*arg).to_owned()));
        Muster::prepare(&self.root, &self.ip, "agent", all)
    }
}

/// Runs the commands that `init` prints for the servers.
fn start_servers(dir: &Path, folders: &Path, commands: &str) -> Vec<Muster> {
    let start = |step: &str| {
        let (ip, command) = step.trim().split_once('\n').expect("an address and a command");
        Machine::new(dir, ip).start(folders, command, &[])
    };
    commands.split("# on ").skip(1).map(start).collect()
}

/// Runs a command until its output contains all these texts.
pub(crate) fn expect_output(dir: &Path, script: &str, texts: &[&str]) {
    eventually(script, || {
        let said = shell(dir, script)?;
        if texts.iter().all(|text| said.contains(text)) { Ok(()) } else { Err(said) }
    });
}

#[test]
fn the_page_on_production_leads_to_an_application_and_a_second_datacenter() {
    let (temporary, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let (dir, first) = (temporary.path(), network.ip(1));
    let (client_ip, far_ip) = (network.ip(4), network.ip(14));
    let page = repository_file("docs/operating/production.md")
        .replace("10.0.0.", first.strip_suffix('1').expect("the first address"))
        .replace("10.1.0.", &first);
    let blocks = command_blocks(&page);
    let [
        init,
        on_server,
        finish,
        on_client,
        team,
        look,
        access_key,
        balancer,
        identity,
        add,
        connect,
        far_team,
        work,
    ] = &blocks[..]
    else {
        panic!("{blocks:?}")
    };
    let start = |init: &str, folder: &str, client_ip: &str| {
        let printed = command_blocks(&shell(dir, init).expect("written"));
        assert!(printed[0].contains(on_server) && printed[2].contains(on_client), "{printed:?}");
        let mut agents = start_servers(dir, &dir.join(folder), &printed[0]);
        assert!(page.contains(&printed[1]), "{printed:?}");
        shell(dir, &printed[1]).expect("the tokens are created");
        let args = [&*format!("-node=app-in-{folder}"), &*format!("-bind={client_ip}")];
        agents.push(Machine::new(dir, client_ip).start(&dir.join(folder), on_client, &args));
        agents
    };
    let agents = start(init, "muster-cluster", &client_ip);
    expect_output(dir, finish, &["All tokens"]);
    let (source, team) = team.split_once('\n').expect("several commands");
    let admin = |command: &str, texts: &[&str]| {
        expect_output(dir, &format!("{source}\n{command}"), texts);
    };
    for file in team.split_whitespace().filter_map(|word| word.strip_prefix("-password-file=")) {
        fs::write(dir.join(file), "battery-staple\n").expect("written");
    }
    team.lines().for_each(|command| admin(command, &[]));
    let https = "curl -sSf --noproxy '*' --cacert $MUSTER_CACERT";
    admin(&format!("{https} https://{first}:8501/ui/"), &["<title>"]);
    let log = fs::read_to_string(&agents[0].log).expect("a log");
    assert!(log.contains(&format!("Web UI: https://{first}:8501/ui/")), "{log}");
    assert!(!log.contains("bootstrap_expect > 0"), "{log}");

    // The application logs in, reads its secret file and registers, with the settings of the page.
    let setting = |name: &str| {
        let found = page.lines().find_map(|line| line.split_once(&format!(".{name}=")));
        found.expect(name).1
    };
    let local = format!("http://{}", setting("server-addr").replace("127.0.0.1", &client_ip));
    let nacos = |url: &str, request: &str| {
        let login = format!("username={}&password=battery-staple", setting("username"));
        format!(
            "token=$({https} -d '{login}' {url}/nacos/v1/auth/login | cut -d '\"' -f 4)
            {https} {request}\"&accessToken=$token\""
        )
        .replace("URL", &format!("{url}/nacos/v1"))
    };
    let file = setting("import").replace("nacos:", "dataId=").replace('?', "&");
    let read = format!("'URL/cs/configs?tenant={}&{file}'", setting("config.namespace"));
    for url in [&local, &format!("https://{first}:8848")] {
        admin(&nacos(url, &read), &["db.password=opensesame"]);
    }
    admin(&format!("curl -s --noproxy '*' http://{first}:8848/"), &["to an HTTPS server"]);
    agents[0].wait_for_log("refused a client without TLS");
    let (namespace, name) = (setting("discovery.namespace"), setting("application.name"));
    let instance = format!("namespaceId={namespace}&serviceName={name}&ip={client_ip}&port=8080");
    let register = nacos(&local, &format!("-X POST 'URL/ns/instance?{instance}'"));
    admin(&register, &["ok"]);
    let mut look = look.lines();
    admin(look.next().expect("a command"), &[&format!("{client_ip}:8080")]);
    // Registering again stands for the heartbeats.
    look.for_each(|check| admin(&format!("{register}\n{check} >&2"), &[]));

    // The suite `java` follows this part with real clients. A later update must keep the balancer's address.
    admin(access_key, &["SecretID"]);
    for command in [balancer.as_str(), "muster init -update"] {
        shell(dir, command).expect("updated");
    }
    let certificate =
        "openssl x509 -noout -ext subjectAltName -in muster-cluster/server-2/server.pem";
    expect_output(dir, certificate, &[&network.ip(9), "registry.example.com"]);

    // A service in a file reaches DNS with its own token.
    let secret = shell(dir, &format!("{source}\n{identity} | sed -n 's/^SecretID: *//p'"));
    let (_, service) = page.split_once("```hcl\n").expect("a service");
    let (service, _) = service.split_once("```").expect("its end");
    let service = service.replace("SECRET", secret.expect("a token").trim());
    fs::write(dir.join(&client_ip).join("etc/web.hcl"), service).expect("written");
    agents[3].signal(libc::SIGHUP);
    expect_output(dir, &format!("dig +short @{first} -p 8600 web.service.consul"), &[&client_ip]);

    // The leader saves snapshots where the package's service can write.
    assert!(
        repository_file("packaging/systemd/muster.service").contains("\nStateDirectory=muster\n")
    );
    expect_output(dir, "ls */data/snapshots", &[".snap"]);

    // Each datacenter reads in the other one, and the second one copies tokens and config entries.
    let second = start(add, "muster-dc2", &far_ip);
    admin(connect, &["server-3.dc1", "server-3.dc2", "app-in-muster-dc2"]);
    admin("muster kv put colour blue", &[]);
    admin("muster intention create -replace orders db", &[]);
    let far = |command: &str, texts: &[&str]| {
        admin(&format!(". ./muster-dc2/admin/env\n{command}"), texts);
    };
    far("muster kv get -datacenter=dc1 colour", &["blue"]);
    far("muster intention list", &["orders"]);
    far("muster login -user=shop-app -password-file=app.password -token-sink-file=$$.token", &[]);
    eventually("the replication of tokens", || {
        let status = second[0].json("/v1/acl/replication");
        let is_running = status["Running"] == true && status["ReplicationType"] == "tokens";
        if is_running { Ok(()) } else { Err(status.to_string()) }
    });
    eventually("DNS across datacenters", || {
        let found = dns::short(&far_ip, &["consul.service.dc1.consul"]);
        if found.contains(&first) { Ok(()) } else { Err(format!("{found:?}")) }
    });
    // The client agents of one datacenter cannot change the nodes of the other.
    let token = "$(awk -F'\"' '/^ +agent +=/ {print $2}' muster-cluster/clients/muster.hcl)";
    for (datacenter, verdict) in [("dc1", "Allowed"), ("dc2", "Denied")] {
        let explain = format!("muster acl explain -datacenter={datacenter} -token={token}");
        far(&format!("{explain} node:write x || true"), &[verdict]);
    }

    check_failover_of_team(dir, work, far_team, [&client_ip, &far_ip]);
}

/// Runs the commands `work` at a client agent of each datacenter. `far_team` creates the team in the
/// second one.
fn check_failover_of_team(dir: &Path, work: &str, far_team: &str, [near, far]: [&str; 2]) {
    let (work, dig) = work.rsplit_once('\n').expect("several commands");
    let dig = dig.replace("127.0.0.1", near);
    shell(dir, "printf '#!/bin/sh\\necho reported\\n' >report; chmod +x report").expect("written");
    let work_at = |ip: &str| {
        let check = format!("check {{ tcp = \"{ip}:8500\", interval = \"1s\" }}");
        let service = format!("service {{ name = \"cart\", port = 8080, {check} }}");
        fs::write(dir.join("cart.hcl"), service).expect("written");

        let script = format!("rm -f app.token; export MUSTER_HTTP_ADDR={ip}:8500\n{work}");
        expect_output(dir, &script, &["reported"]);
    };

    work_at(near);
    expect_output(dir, &dig, &["8080 app-in-muster-cluster.node.shop.ns.dc1.dc.consul."]);

    // The second datacenter lacks the namespace, which is no error.
    let flags = format!("-http-addr={near}:8500 -token-file=app.token -namespace=shop");
    shell(dir, &format!("muster services deregister {flags} cart.hcl")).expect("removed");
    expect_output(dir, &dig, &["NXDOMAIN"]);

    shell(dir, far_team).expect("created");
    work_at(far);
    expect_output(dir, &dig, &["8080 app-in-muster-dc2.node.shop.ns.dc2.dc.consul."]);
}

#[test]
fn init_checks_its_options_and_writes_valid_settings_for_all_adapters() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let all =
        "-adapter=Nacos,eureka,polaris -adapter=apollo,spring-config,etcd,zookeeper,nacos,xds";
    shell(dir, &format!("muster init {all} -ui -master-key -backups 127.0.0.2")).expect("written");
    // The directory is from release 0.3.0, and an editor on Windows has saved the file with its gossip key.
    let key = shell(dir, "cd muster-cluster/admin && cat gossip.key && rm gossip.key cluster.json")
        .expect("a key");
    let file = dir.join("muster-cluster/clients/muster.hcl");
    let text = fs::read_to_string(&file).expect("a file").replace('\n', "\r\n");
    fs::write(&file, format!("\u{feff}{text}bind_addr = \"127.0.0.1\"")).expect("written");
    shell(dir, "muster init -primary=muster-cluster -datacenter=dc2 127.0.0.3").expect("written");
    let script = "cp -r muster-cluster old && muster init -update -dir=old && rm muster-dc2/admin/cluster.json
        muster init -update -dir=muster-dc2 -remove=server-1 127.0.0.5
        grep -v 'retry_join_wan .*127.0.0.3' old/server-1/muster.hcl | cmp - muster-cluster/server-1/muster.hcl
        grep -q 'retry_join_wan .*127.0.0.3' old/server-1/muster.hcl
        cmp old/admin/agent-tokens.json muster-cluster/admin/agent-tokens.json
        cmp old/clients/.muster.hcl.old muster-cluster/clients/muster.hcl";
    shell(dir, script).expect("an update changes only what the user has changed");
    assert_eq!(
        shell(dir, "cat old/admin/gossip.key muster-dc2/admin/gossip.key"),
        Ok(key.repeat(2))
    );
    for folder in ["muster-cluster/server-1", "muster-cluster/clients", "muster-dc2/server-2"] {
        let script = format!(
            "sed -i \"s|{CONFIG_DIR}|$PWD/{folder}|; s|/var/lib/muster|$PWD/data|\" {folder}/muster.hcl
            muster validate {folder} 2>&1 && grep -q 'strict_service_permissions = true' {folder}/*.hcl"
        );
        let said = shell(dir, &script).expect(folder);
        let remarks: Vec<&str> = said.lines().filter(|it| !it.contains("Bootstrap mode")).collect();
        assert_eq!(remarks, ["Configuration is valid!"], "{folder}");
    }
    shell(dir, "cmp muster-cluster/admin/master.keys muster-cluster/server-1/master.keys")
        .expect("a copy for the administrator");
    assert!(!dir.join("muster-cluster/clients/master.keys").exists());

    for (arguments, said) in [
        ("-adapter=nakos 127.0.0.4", "use one of etcd, nacos"),
        ("-primary=none -datacenter=dc3 127.0.0.4", "-primary names a directory that init wrote"),
        ("-primary=muster-cluster 127.0.0.4", "name the new one with -datacenter"),
        ("-primary=muster-cluster -datacenter=dc3 127.0.0.2", "address of a server in dc1"),
        ("-primary=muster-dc2 -datacenter=dc3 127.0.0.4", "name the directory of dc1"),
        ("-update", "-dir names a directory that init wrote"),
        ("-non-voting=127.0.0.4 127.0.0.4", "at least one server must vote"),
        ("-retire=dc2 -update", "give only one of -retire and -update"),
        ("-remove=server-1 127.0.0.4", "-remove needs -update"),
    ] {
        let error = shell(dir, &format!("muster init -dir=new {arguments}")).expect_err(said);
        assert!(error.contains(said) && !dir.join("new").exists(), "{error}");
    }
}

#[test]
fn the_commands_that_init_prints_start_a_secure_cluster() {
    let (temporary, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let dir = temporary.path();
    let [a, b, c, client_ip] = [1, 2, 3, 4].map(|n| network.ip(n));
    let init = format!("muster init -dir='my cluster' -datacenter=paris {a} ada={b} {c}");
    let printed = shell(dir, &init).expect("written");
    let blocks = command_blocks(&printed);
    let [on_servers, finish, on_clients, usage] = &blocks[..] else { panic!("{printed}") };
    let folders = dir.join("my cluster");

    let early = shell(dir, &format!("{finish} -wait=0s")).expect_err("no server runs");
    assert!(early.contains("start all servers and repeat this command"), "{early}");

    let mut agents = start_servers(dir, &folders, on_servers);
    assert_eq!(agents.len(), 3);
    let created = shell(dir, finish).expect("the tokens are created");
    assert!(created.contains("Created the token \"agent of ada\"\n"), "{created}");
    assert_eq!(shell(dir, finish).expect("repeated"), "All tokens of the agents exist.\n");
    let command = on_clients.lines().last().expect("a command");
    let args = ["-node=web-1", &format!("-bind={client_ip}")];
    agents.push(Machine::new(dir, &client_ip).start(&folders, command, &args));

    // All nodes are members and in the catalog, and the command line shows them over HTTPS.
    let source = usage.lines().next().expect("a command");
    let admin = |command: &str| shell(dir, &format!("{source}\n{command}"));
    assert_eq!(
        admin("echo $MUSTER_HTTP_ADDR"),
        Ok(format!("https://{a}:8501,https://{b}:8501,https://{c}:8501\n"))
    );
    for script in [usage.clone(), format!("{source}\nmuster catalog nodes")] {
        eventually("all nodes", || {
            let listed = shell(dir, &script)?;
            let names = ["server-1", "ada", "server-3", "web-1"];
            if names.iter().all(|name| listed.contains(name)) { Ok(()) } else { Err(listed) }
        });
    }
    eventually("all agents have the gossip key", || {
        let keys = admin("muster keyring -list")?;
        if keys.contains("[4/4]") { Ok(()) } else { Err(keys) }
    });

    for agent in &agents {
        let log = fs::read_to_string(&agent.log).expect("a log");
        assert!(!log.contains("neither .json nor .hcl"), "a warning about installed files: {log}");
    }

    // A service with a token is registered, and all agents find it over DNS.
    let token = admin("muster acl token create -service-identity=web | sed -n 's/^SecretID: *//p'");
    let token = token.expect("a token");
    let register = format!("muster services register -http-addr={client_ip}:8500 -name=web");
    eventually("the registration", || shell(dir, &format!("{register} -token={token}")));
    for agent in &agents {
        eventually("the service in DNS", || {
            let found = dns::short(&agent.ip, &["web.service.consul"]);
            if found == [client_ip.as_str()] { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }

    eventually("the doctor has nothing against the cluster", || admin("muster doctor >&2"));

    // Requests without a token are denied.
    assert!(shell(dir, &register).expect_err("no token").contains("Permission denied"));
    let anonymous = admin("unset MUSTER_HTTP_TOKEN_FILE; muster kv put a b");
    assert!(anonymous.expect_err("no token").contains("Permission denied"));
    for agent in &agents {
        assert_eq!(agent.get("/v1/kv/a").status, 403);
        assert_eq!(agent.json("/v1/catalog/nodes"), serde_json::json!([]));
    }

    // The agents' tokens allow their work, and no more.
    for (folder, kind, permission, verdict) in [
        ("ada", "agent", "node:write ada", "Allowed"),
        ("ada", "agent", "node:write server-1", "Denied"),
        ("clients", "agent", "node:write web-2", "Allowed"),
        ("clients", "agent", "node:write ada", "Denied"),
        ("clients", "agent", "service:write web", "Denied"),
        ("clients", "agent", "key:read a", "Denied"),
        ("clients", "dns", "node:write web-1", "Denied"),
    ] {
        let file = folders.join(folder).join("muster.hcl");
        let secret = format!("$(awk -F'\"' '/^ +{kind} +=/ {{print $2}}' '{}')", file.display());
        let explain = format!("muster acl explain -token={secret} {permission} || true");
        let said = admin(&explain).expect("an explanation");
        assert!(said.starts_with(verdict), "{kind} of {folder}, {permission}: {said}");
    }
}

#[test]
fn init_keeps_secrets_private_and_overwrites_nothing() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path().join("cluster");
    let option = format!("-dir={}", dir.display());
    assert_eq!(cli(&["init", &option, "10.0.0.1", "10.0.0.1"]).0, 1);
    assert!(!dir.exists());
    let (code, printed, error) = cli(&["init", &option, "10.0.0.1"]);
    assert_eq!(code, 0, "{error}");

    let read = |path: &Path| fs::read_to_string(path).expect("a file");
    let mode = |path: &Path| fs::metadata(path).expect("it exists").permissions().mode() & 0o777;
    let all: Vec<PathBuf> = files(&dir).iter().flat_map(|folder| files(folder)).collect();
    assert_eq!(mode(&dir), 0o700);
    for file in &all {
        assert_eq!((mode(file.parent().expect("a folder")), mode(file)), (0o700, 0o600));
    }
    for (secret, expected) in [
        ("admin/consul-agent-ca-key.pem", &["admin"][..]),
        ("admin/management.token", &["admin", "server-1"]),
        ("server-1/server-key.pem", &["server-1"]),
    ] {
        let text = read(&dir.join(secret));
        assert!(!printed.contains(text.trim()), "{secret} is printed");
        let holders = all.iter().filter(|file| read(file).contains(text.trim()));
        let mut found: Vec<_> = holders.filter_map(|file| file.parent()?.file_name()).collect();
        found.sort();
        assert_eq!(found, expected, "{secret}");
    }
    // The administrator's folder has the authority under the names that `tls cert create` expects.
    shell(&dir.join("admin"), "muster tls cert create -server").expect("a new certificate");

    let before: Vec<String> = all.iter().map(|file| read(file)).collect();
    let (code, _, error) = cli(&["init", &option, "10.0.0.2"]);
    assert!(code == 1 && error.contains("already exists"), "{error}");
    assert_eq!(all.iter().map(|file| read(file)).collect::<Vec<_>>(), before);
}

#[test]
fn the_example_for_https_works_as_printed() {
    let (temporary, ip) = (tempfile::tempdir().expect("a directory"), Network::new().ip(1));
    let dir = temporary.path();
    let page = repository_file("docs/operating/tls.md").replace("10.0.0.1", &ip);
    for command in page.lines().filter_map(|line| line.strip_prefix("$ muster tls ")) {
        shell(dir, &format!("muster tls {command}")).expect("created");
    }
    let (_, section) = page.split_once("\n## HTTPS\n").expect("the section");
    let (section, _) = section.split_once("\n## ").expect("the next section");
    let (_, settings) = section.split_once("```json\n").expect("the settings");
    let (settings, _) = settings.split_once("```").expect("their end");
    let blocks = command_blocks(section);
    let [start, usage] = &blocks[..] else { panic!("{blocks:?}") };

    // Plain HTTP gets another address, so that HTTPS cannot depend on `-client`.
    let (network, _) = ip.rsplit_once('.').expect("an IPv4 address");
    let machine = Machine::new(dir, &format!("{network}.2"));
    machine.write("tls.json", settings);
    let _agent = machine.start(dir, start, &["-node=n1", &format!("-bind={ip}")]);
    eventually("the member and the leader", || {
        let said = shell(dir, usage)?;
        let is_complete = said.contains("n1") && said.contains(&format!("\"{ip}:8300\""));
        if is_complete { Ok(()) } else { Err(said) }
    });
}

#[test]
fn only_new_clusters_get_another_port_for_apollo() {
    let temporary = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let port_after = |command: &str| {
        let script = format!("{command} >&2; grep 'apollo =' muster-cluster/clients/muster.hcl");
        shell(temporary.path(), &script).expect("written")
    };

    let init = format!("muster init -adapter=apollo {}", network.ip(1));
    assert_eq!(port_after(&init), "  apollo = 18080\n");
    assert_eq!(port_after("muster init -update"), "  apollo = 18080\n");
    let older = "sed -i /ApolloPort/d muster-cluster/admin/cluster.json; muster init -update";
    assert_eq!(port_after(older), "  apollo = 8080\n");
}
