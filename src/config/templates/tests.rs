use std::fs;
use std::time::Duration;

use super::*;
use crate::config::block::SettingsSource;
use crate::config::text::ConfigFormat;

fn read(hcl: &str) -> Result<(Vec<Arc<TemplateDefinition>>, Vec<String>), String> {
    let (source, value) = SettingsSource::parse("a.hcl", hcl, ConfigFormat::Hcl)?;
    let (mut tree, mut warnings) = (SettingsTree::default(), Vec::new());
    tree.merge(&Arc::new(source), &value)?;
    Ok((definitions(&tree, &mut warnings)?, warnings))
}

#[test]
fn blocks_have_the_fields_of_consul_template() {
    let (found, _) = read(
        r#"template {
          contents = "[[ key `a` ]]"
          destination = "/etc/a"
          left_delimiter = "[["
          right_delimiter = "]]"
          perms = 0640
          user = "root"
          gid = 7
          backup = true
          error_fatal = true
          exec { command = ["systemctl", "reload", "a"], timeout = "5s" }
          wait { min = "1s" }
        }
        template {
          contents = "b"
          destination = "/etc/b"
          perms = "600"
          command = "a | b"
          wait = "0s:3s"
        }"#,
    )
    .expect("valid");
    let destination = TemplateDestination {
        path: "/etc/a".into(),
        mode: Some(0o640),
        user: Some(0),
        group: Some(7),
        creates_folders: true,
        keeps_backup: true,
    };
    let seconds = Duration::from_secs;
    assert_eq!((&found[0].destination, found[1].destination.mode), (&destination, Some(0o600)));
    let reloads: Vec<_> =
        found.iter().flat_map(|it| &it.reload).map(|it| (it.words.join(","), it.timeout)).collect();
    assert_eq!(
        reloads,
        [("systemctl,reload,a".into(), seconds(5)), ("/bin/sh,-c,a | b".into(), seconds(60))]
    );
    assert_eq!(found[0].wait, TemplateWait { min: seconds(1), max: seconds(4) });
    assert_eq!(found[1].wait, TemplateWait { min: seconds(0), max: seconds(3) });
}

#[test]
fn mistakes_in_blocks_name_line_field_and_cause() {
    for (field, said) in [
        ("perms = 644", "line 3: template: perms: expected permissions in octal"),
        (
            "comand = \"a\"",
            "line 3: template: comand is not a known field; did you mean \"command\"?",
        ),
        ("exec { env { clean = true } }", "exec.env.clean is not a known field"),
        ("wait = \"2s:1s\"", "wait: min must not be longer than max"),
        ("user = \"no such user\"", "user: the system does not know"),
        ("source = \"/a\"", "exactly one of source and contents"),
        (
            "check_cmd = \"test {{.source}}\"",
            "check_cmd: line 1: map has no entry for key \"source\"",
        ),
        (
            "function_denylist = [\"key*\"]",
            "line 2: template: contents: line 1: function \"keyExists\" is not",
        ),
        (
            "destination = \"/etc/./a\" }\ntemplate { contents = \"b\"",
            "another template also writes /etc/a",
        ),
    ] {
        let hcl = format!(
            "template {{\ncontents = \"{{{{ keyExists `a` }}}}\"\n{field}\ndestination = \"/etc/a\" }}"
        );
        let error = read(&hcl).expect_err(field);
        assert!(error.starts_with("a.hcl: line ") && error.contains(said), "{field}: {error}");
    }
}

#[test]
fn folders_of_confd_are_read_as_they_are() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("created");
        fs::write(path, text).expect("written");
    };
    let read = || read(&format!("template_dirs = [{:?}]", dir.path()));
    assert!(read().expect_err("no conf.d").starts_with("template_dirs: cannot read"));
    let resource = "\u{feff}[template]\r\nSrc = 'a.tmpl'\r\ndest = '/etc/a'\r\nprefix = '/own'\r\nkeys = ['/db']\r\n\
                    mode = '0600'\r\nuid = 5\r\nreload_cmd = 'true'\r\ncolour = 1\r\n";
    write("conf.d/app/a.toml", resource);
    write("conf.d/README", "not a resource");
    write("templates/a.tmpl", "{{ getv \"/db/url\" }}");
    let (found, warnings) = read().expect("valid");
    let (options, destination) = (found[0].template.options(), &found[0].destination);
    assert_eq!(
        (found.len(), options.prefix.as_str(), options.keys.join(",")),
        (1, "/own", "/db".into())
    );
    assert_eq!(
        (destination.mode, destination.user, destination.creates_folders),
        (Some(0o600), Some(5), false)
    );
    assert!(warnings[0].ends_with("a.toml: template.colour is not a known field"), "{warnings:?}");
    write("confd.toml", "backend = 'consul'\nprefix = '/all'");
    assert_eq!(read().expect("valid").0[0].template.options().prefix, "/all");
    for (name, text, said) in [
        (
            "templates/a.tmpl",
            "\n{{ key \"a\" }}",
            "a.tmpl: line 2: function \"key\" is not available: it belongs to",
        ),
        ("conf.d/app/a.toml", "[template]\nsrc = a", "a.toml: line 2: "),
    ] {
        write(name, text);
        let error = read().expect_err(text);
        assert!(error.contains(said), "{error}");
    }
}
