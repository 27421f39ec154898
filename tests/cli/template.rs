//! Templates in a real agent, and `muster template`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use support::http::request;

use crate::{Muster, Network, cli, dev, eventually, run};

fn write(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    fs::create_dir_all(path.parent().expect("a folder")).expect("created");
    fs::write(&path, text).expect("written");
    path.display().to_string()
}

fn until_file(path: &Path, wanted: &str) {
    eventually(&format!("{} has {wanted:?}", path.display()), || match fs::read_to_string(path) {
        Ok(text) if text == wanted => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

/// Waits until the template at this position has a state, and returns its status.
fn until_state(agent: &Muster, position: usize, state: &str) -> String {
    eventually(state, || {
        let status = &agent.json("/v1/agent/templates")[position];
        if status["State"] == state { Ok(status.to_string()) } else { Err(status.to_string()) }
    })
}

/// Starts an agent with these settings in the file `agent.json`.
fn start(dir: &Path, settings: &Value) -> Muster {
    let file = format!("-config-file={}", write(dir, "agent.json", &settings.to_string()));
    let dev = Muster::dev(dir, &Network::new().ip(1), &["-node=n1", &file]);
    dev.wait_for_leader();
    dev
}

#[test]
fn agent_and_command_render_data_as_consul_template_does() {
    let recording = include_str!("../../agent/template/comparison/consul-template-data.txt");
    let lines: Vec<&str> = recording.lines().filter(|line| !line.starts_with('#')).collect();
    let dir = tempfile::tempdir().expect("a directory");
    // Each case is a source, a destination, and the output unless the template must fail.
    let cases: Vec<(String, PathBuf, Option<String>)> = (lines.chunks(2).enumerate())
        .map(|(i, case)| {
            let output = serde_json::from_str(case[1].trim_start_matches("=> ")).ok();
            (
                write(dir.path(), &format!("{i}.tpl"), case[0]),
                dir.path().join(format!("{i:02}.out")),
                output,
            )
        })
        .collect();
    let blocks: Vec<Value> = cases
        .iter()
        .map(|(source, file, _)| json!({"source": source, "destination": file}))
        .collect();
    let dev = start(dir.path(), &json!({"template": blocks}));
    dev.wait_for_node("n1");
    let data = include_str!("../../agent/template/comparison/data.json");
    let data: Value = serde_json::from_str(data).expect("JSON");
    for (key, value) in data["Keys"].as_object().expect("keys") {
        dev.put(&format!("/v1/kv/{key}"), value.as_str().expect("a text"));
    }
    for registration in data["Registrations"].as_array().expect("a list") {
        dev.put("/v1/catalog/register", registration.to_string());
    }
    for (i, (source, file, output)) in cases.iter().enumerate() {
        match output {
            Some(output) => until_file(file, output),
            None => eventually(&format!("{source} fails"), || {
                let status = &dev.json("/v1/agent/templates")[i];
                if status["State"] == "failed" { Ok(()) } else { Err(status.to_string()) }
            }),
        }
        let (code, out, err) = run(&dev, &["template", "render"], &[source]);
        assert_eq!(&(code == 0).then_some(out), output, "{}: {err}", lines[2 * i]);
    }
}

#[test]
fn folder_of_confd_follows_keys_and_survives_mistakes() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, reloads) = (dir.path().join("app.conf"), dir.path().join("reloads"));
    let resource = format!(
        "[template]\nsrc = 'app.tmpl'\ndest = {file:?}\nprefix = '/app'\nkeys = ['/']\n\
         check_cmd = 'grep -v bad {{{{.src}}}}'\nreload_cmd = 'echo >>{}'\n",
        reloads.display()
    );
    let resource = write(dir.path(), "confd/conf.d/app.toml", &resource);
    write(dir.path(), "confd/templates/app.tmpl", "n={{ getv \"/n\" \"none\" }}");
    let settings = json!({"template_dirs": [dir.path().join("confd")], "bind_addr": "127.0.0.1", "data_dir": dir.path().join("data")});
    let dev = start(dir.path(), &json!({"template_dirs": settings["template_dirs"]}));
    until_file(&file, "n=none");

    let began = support::now();
    for n in 1..=100 {
        dev.put("/v1/kv/app/n", n.to_string());
    }
    until_file(&file, "n=100");
    // Each rendering follows a pause of 200 ms, or changes for 2 s.
    let most = 2 + began.elapsed().as_millis() / 200;
    let renderings = dev.json("/v1/agent/templates")[0]["Renderings"].as_u64().expect("a number");
    assert!(u128::from(renderings) <= most, "{renderings} renderings");

    write(dir.path(), "confd/templates/app.tmpl", "\n{{ if getv \"/n\" }}");
    let (code, _, err) =
        cli(&["validate", &write(dir.path(), "whole.json", &settings.to_string())]);
    assert!(code == 1 && err.contains("app.tmpl: line 2: this if has no end"), "{err}");
    assert_eq!(run(&dev, &["reload"], &[]).0, 1);
    dev.put("/v1/kv/app/n", "bad");
    eventually("the old template still runs, and fails its check", || {
        let (code, out, _) = run(&dev, &["template", "status"], &[]);
        if code == 2 && out.contains("app.conf: the check command has failed") {
            Ok(())
        } else {
            Err(out)
        }
    });
    assert_eq!(fs::read_to_string(&file).expect("readable"), "n=100");

    write(dir.path(), "confd/templates/app.tmpl", "{{ ls \"/\" }}");
    assert_eq!(
        run(&dev, &["template", "render"], &["-dry", &resource]),
        (0, "[n]".into(), String::new())
    );
    dev.signal(libc::SIGHUP);
    until_file(&file, "[n]");
    eventually("the template is current", || match run(&dev, &["template", "status"], &[]) {
        (0, ..) => Ok(()),
        (_, out, _) => Err(out),
    });
    let changes = dev.json("/v1/agent/templates")[0]["Changes"].as_u64().expect("a number");
    assert_eq!(
        fs::metadata(&reloads).expect("it exists").len(),
        changes,
        "one reload for each change"
    );
}

#[test]
fn render_checks_writes_and_reloads_once() {
    let (dir, dev) = dev();
    let (file, reloads) = (dir.path().join("out/a.conf"), dir.path().join("reloads"));
    let block = json!({"contents": "{{ key `a` }}", "destination": file, "check_cmd": "grep -q good {{.src}}",
        "command": format!("cat {} >>{}", file.display(), reloads.display())});
    let config = format!(
        "-config={}",
        write(dir.path(), "other.json", &json!({"template": block}).to_string())
    );
    let shown = file.display().to_string();
    let render = |flags: &[&str]| {
        let (code, out, err) =
            run(&dev, &["template", "render"], &[flags, &[&config, &shown]].concat());
        (code, out + &err)
    };
    assert_eq!(
        render(&[]),
        (1, "error: contents: line 1: key(a): the key does not exist\n".into())
    );
    dev.put("/v1/kv/a", "bad");
    assert_eq!(render(&[]), (1, "error: the check command has failed: exit status: 1\n".into()));
    assert_eq!(render(&["-dry"]), (0, "bad".into()));
    assert!(!file.exists());
    assert_eq!(render(&["-sync-only"]), (0, format!("Wrote {shown}\n")));
    dev.put("/v1/kv/a", "good");
    assert_eq!(render(&["-once"]), (0, format!("Wrote {shown}\n")));
    assert_eq!(render(&[]), (0, format!("{shown} is up to date\n")));
    assert_eq!(fs::read_to_string(&reloads).expect("readable"), "good");
}

#[test]
fn templates_obey_tokens_namespaces_and_grey_rules_and_hide_secrets() {
    const ROOT: &str = "3b5f6a0e-7c1d-4e2a-9f48-0d6c2b7a9e11";
    const READER: &str = "8e2d4c6a-1b3f-4a5c-8d7e-9f0a1b2c3d4e";
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name);
    let key_file = at("master.key").display().to_string();
    assert_eq!(cli(&["appconfig", "key", "create", &key_file]).0, 0);
    let source =
        "{{ appconfig `shop/a.properties` `colour` }} {{ key `k` }} {{ key `k?ns=default` }}";
    let source = write(dir.path(), "a.tpl", source);
    let dev = start(
        dir.path(),
        &json!({
            "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": ROOT, "agent": ROOT}},
            "appconfig": {"master_key_file": key_file},
            "node_meta": {"ring": "canary"},
            "template": [
                {"source": source, "destination": at("a"), "namespace": "dev", "token": ROOT},
                {"contents": "{{ appconfig `shop/password` }}", "destination": at("b"), "token": ROOT,
                 "check_cmd": "cat {{.src}}; false"},
                {"contents": "{{ range service `consul` }}{{ .Name }}{{ end }}", "destination": at("c"), "token": READER},
                {"contents": "{{ range service `consul` }}{{ .Name }}{{ end }}", "destination": at("d")},
                {"contents": "{{ appconfig `shop/password` }}", "destination": at("e"), "token": ROOT},
            ],
        }),
    );
    let send = |method: &str, path: &str, body: &str| {
        eventually(path, || {
            let (headers, limit) = ([("X-Consul-Token", ROOT)], Duration::from_secs(60));
            let answer = request(&dev.address(), method, path, &headers, body.as_bytes(), limit)?;
            if answer.status == 200 { answer.try_json() } else { Err(answer.text()) }
        })
    };
    let until_error = |i: usize, cause: &str| {
        eventually(cause, || {
            let all = send("GET", "/v1/agent/templates", "");
            if all[i]["Error"].as_str().is_some_and(|error| error.contains(cause)) {
                Ok(all)
            } else {
                Err(all.to_string())
            }
        })
    };
    send("PUT", "/v1/namespace", r#"{"Name": "dev"}"#);
    send("PUT", "/v1/kv/k?ns=dev", "inner");
    send("PUT", "/v1/kv/k", "outer");
    send("PUT", "/v1/appconfig/file/shop/a.properties?ns=dev", "colour = blue");
    until_file(&at("a"), "blue inner outer");
    let token = format!("-token={ROOT}");
    assert_eq!(
        run(&dev, &["template", "render"], &[&token, "-namespace=dev", &source]).1,
        "blue inner outer"
    );
    let (code, _, err) = run(&dev, &["template", "render"], &[&token, &source]);
    assert!(
        code == 1 && err.contains("appconfig(shop/a.properties): the file does not exist"),
        "{err}"
    );
    let rule = r#"{"Match": [{"Labels": {"ring": ["canary"]}}], "Content": "colour = green"}"#;
    send("PUT", "/v1/appconfig/grey/shop/a.properties?ns=dev", rule);
    until_file(&at("a"), "green inner outer");

    send("PUT", "/v1/appconfig/file/shop/password?secret", "hunter2");
    let status = until_error(1, "the check command has failed").to_string();
    let log = fs::read_to_string(&dev.log).expect("the log");
    assert!(!status.contains("hunter2") && !log.contains("hunter2"), "{status}{log}");
    until_file(&at("e"), "hunter2");
    let secret = write(dir.path(), "secret.tpl", "{{ appconfig `shop/password` }}");
    let by_hand = at("f").display().to_string();
    assert_eq!(run(&dev, &["template", "render"], &[&token, &secret, &by_hand]).0, 0);
    let mode = |name| fs::metadata(at(name)).expect("it exists").permissions().mode() & 0o777;
    assert_eq!(["a", "e", "f"].map(mode), [0o644, 0o600, 0o600]);

    let policy = send("PUT", "/v1/acl/policy", r#"{"Name": "reader", "Rules": ""}"#);
    send(
        "PUT",
        "/v1/acl/token",
        &json!({"SecretID": READER, "Policies": [{"Name": "reader"}]}).to_string(),
    );
    until_error(2, "service(consul): the token may read none of the results");
    until_error(3, "lacks permission 'service:read' on \"consul\"");
    assert!(!at("c").exists() && !at("d").exists());
    let list = write(dir.path(), "list.tpl", "{{ service `consul` }}");
    let (code, _, err) = run(&dev, &["template", "render"], &[&list]);
    assert!(code == 1 && err.contains("this needs a token with service:read"), "{err}");
    let rules = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let path = format!("/v1/acl/policy/{}", policy["ID"].as_str().expect("an id"));
    send("PUT", &path, &json!({"Name": "reader", "Rules": rules}).to_string());
    until_file(&at("c"), "consul");
}

#[test]
fn service_takes_each_name_that_services_returns() {
    let (dir, dev) = dev();
    let names =
        ["PAY@@tx", "providers:com.example.Pay:1.0:", "order.api", "api", "a b", "x@y", "v1.api"];
    for (i, name) in names.iter().enumerate() {
        let service = json!({"Service": name, "Port": i + 1, "Tags": ["v1"]});
        let node = json!({"Node": "other", "Address": "127.0.0.9", "Service": service});
        dev.put("/v1/catalog/register", node.to_string());
    }
    let source = "{{ range services }}{{ if ne .Name `consul` }}\
        {{ range service .Name }}{{ .Port }}{{ end }},{{ end }}{{ end }} \
        {{ range service `v1.PAY@@tx@dc1|any` }}{{ .Checks.AggregatedStatus }}{{ end }} \
        {{ len (service `v1.order.api`) }} {{ len (service `PAY@@none`) }}";
    let (_, out, err) = run(&dev, &["template", "render"], &[&write(dir.path(), "a.tpl", source)]);
    assert_eq!(out, "1,5,4,3,2,4,6, passing 1 0", "{err}");
}

#[test]
fn confd_sees_keys_of_etcd_and_restores_its_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("up.conf");
    let resource =
        format!("[template]\nsrc = 'a'\ndest = {file:?}\nkeys = ['/app']\nowner = 'no such user'");
    let resource = write(dir.path(), "confd/conf.d/up.toml", &resource);
    write(dir.path(), "confd/templates/a", "{{ getvs `/app/up/*` }}");
    write(dir.path(), "confd/confd.toml", "interval = 1");
    let dev = start(dir.path(), &json!({"template_dirs": [dir.path().join("confd")]}));
    dev.put("/v1/kv/%2Fapp/up/a", "h:1");
    until_file(&file, "[h:1]");
    let render = || run(&dev, &["template", "render"], &["-dry", &resource]);
    assert_eq!(render().1, "[h:1]");
    fs::remove_file(&file).expect("removed");
    until_file(&file, "[h:1]");
    write(dir.path(), "confd/confd.toml", "backend = 'redis'");
    assert!(render().2.contains("backend: \"redis\" is not supported"));
    fs::write(&file, "[h:2]").expect("written");
    until_file(&file, "[h:1]");
}

#[test]
fn program_in_the_background_has_its_environment_and_outlives_the_agent() {
    let dir = tempfile::tempdir().expect("a directory");
    let command = format!(
        "cd {:?}; (while [ -e out ] && [ ! -e go ]; do sleep 0.1; done; echo log && \
         echo $CONSUL_HTTP_ADDR $OWN $HOME >seen) &",
        dir.path()
    );
    let exec = json!({"command": command, "kill_signal": "SIGTERM", "splay": "5s",
        "kill_timeout": "2s", "env": {"custom": ["OWN=a=b"], "denylist": ["HO*"]}});
    let block = json!({"contents": "x", "destination": dir.path().join("out"), "exec": exec});
    let mut dev = start(dir.path(), &json!({"template": block}));
    until_state(&dev, 0, "current");
    dev.kill();
    write(dir.path(), "go", "");
    until_file(&dir.path().join("seen"), &format!("{} a=b\n", dev.address()));
}

#[test]
fn template_that_does_not_load_fails_alone_at_the_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name);
    write(dir.path(), "a", "old");
    let blocks = json!([{"source": at("a.tpl"), "destination": at("a")},
        {"contents": "b", "destination": at("b")}]);
    let dev = start(dir.path(), &json!({"template": blocks}));
    assert!(until_state(&dev, 0, "failed").contains("a.tpl: No such file"));
    until_file(&at("b"), "b");
    until_file(&at("a"), "old");
    fs::write(at("a.tpl"), b"{{/* \xe4 */}}M\xfc{{ `\xdf` }}").expect("written");
    dev.put("/v1/agent/reload", "");
    until_state(&dev, 0, "current");
    assert_eq!(fs::read(at("a")).expect("readable"), b"M\xfc\xdf");
    for (settings, said) in [
        (json!({"wait": {"min": "1s"}}), "move it into each template"),
        (json!({"consul": {}}), "set token in each template"),
        (json!({"template": {"perms": 400}}), "perms: expected permissions in octal"),
    ] {
        write(dir.path(), "agent.json", &settings.to_string());
        let (_, _, err) = run(&dev, &["reload"], &[]);
        assert!(err.contains(said), "{err}");
    }
}
