//! `sync services kubernetes://` without a cluster. `tests/programs/kube_sync.py` has one.

use support::process::cli_with;

use crate::dev;

#[test]
fn mistakes_are_explained_without_showing_a_secret() {
    let (dir, dev) = dev();
    let file = dir.path().join("config");
    let config = |user: &str| {
        format!(
            "current-context: a\ncontexts: [{{name: a, context: {{cluster: a, user: a}}}}]\n\
             clusters: [{{name: a, cluster: {{server: 'http://{}'}}}}]\n\
             users: [{{name: a, user: {user}}}]\n",
            dev.address()
        )
    };
    let program = |script: &str| {
        config(&format!("{{exec: {{apiVersion: v1, command: sh, args: [-c, '{script}']}}}}"))
    };
    let valid = config("{token: hidden}");
    for (text, args, said) in [
        (config("{token: [hidden}"), "kubernetes://", "line 4 is not valid"),
        (format!("{valid}#{}", " ".repeat(16 << 20)), "kubernetes://", "it is too large"),
        (program("echo hidden; exit 3"), "kubernetes://", "has failed (exit status: 3)"),
        (program("echo hidden"), "kubernetes://", "has printed none"),
        // The agent stands for a server that is not that of Kubernetes.
        (valid.clone(), "kubernetes://a", "Kubernetes: "),
        (valid.clone(), "kubernetes://me:hidden@b", "it has no such context"),
        (valid.clone(), "-from-token=hidden kubernetes://", "KUBECONFIG has the credentials"),
        (valid.clone(), "-kube-namespace=a,b kubernetes://", "needs one namespace or *"),
    ] {
        std::fs::write(&file, text).expect("a file");
        let line = format!("sync services -http-addr={} -import=* -dry-run {args}", dev.address());
        let variables = [("KUBECONFIG", file.to_str().expect("UTF-8"))];
        let (code, out, err) = cli_with(&variables, &line.split(' ').collect::<Vec<_>>());
        assert!(code == 1 && err.contains(said), "{said}: {code} {out}{err}");
        assert!(!format!("{out}{err}").contains("hidden"), "{out}{err}");
    }
}

#[test]
fn a_second_cluster_cannot_use_the_default_name_of_the_first() {
    let (dir, dev) = dev();
    let file = dir.path().join("config");
    // Returns whether the name is refused. All other runs fail later, because the agent is no API server.
    let is_refused = |cluster: &str, flags: &str| {
        let config = format!(
            "current-context: a\ncontexts: [{{name: a, context: {{cluster: a}}}}]\n\
             clusters: [{{name: a, cluster: {{server: 'http://{}/{cluster}'}}}}]\n",
            dev.address()
        );
        std::fs::write(&file, config).expect("a file");

        let address = dev.address();
        let line = format!("sync services -http-addr={address} -import=* {flags} kubernetes://");
        let variables = [("KUBECONFIG", file.to_str().expect("UTF-8"))];
        let (_, _, err) = cli_with(&variables, &line.split(' ').collect::<Vec<_>>());
        let is_refused = err.contains("belongs to another cluster");
        assert!(is_refused || err.contains("Kubernetes: "), "{err}");
        is_refused
    };

    assert!(!is_refused("west", "-dry-run"), "a dry run takes no name");
    assert!(!is_refused("east", "-once"));
    assert!(!is_refused("east", "-once"));
    for flags in ["-once", "-dry-run", "-cleanup"] {
        assert!(is_refused("west", flags), "{flags}");
    }
    assert!(!is_refused("west", "-once -name=west"));

    assert!(!is_refused("west", "-once -name=kubernetes"));
    assert!(is_refused("east", "-once"));
}
