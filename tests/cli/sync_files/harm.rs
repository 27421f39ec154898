//! What a repository, a second sync or a team must not be able to break.

use std::fs;
use std::time::Duration;

use super::{ROOT, Repository, Site, assert_has};

#[test]
fn runs_without_a_name_keep_the_files_of_other_folders() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    let files = ["a/shop/db.yml", "a/shop/old.yml", "b/pay/db.yml", "b/shop/more.yml"];
    git.commit("Begin", &files.map(|name| (name, "a: 1")));
    site.once(&["-folder=a", &url], 0);
    let output = site.once(&["-folder=b", &url], 0);
    assert_has(&output, &["kept shop/db.yml, shop/old.yml", "run it with -name=git-file-"]);
    let copies = ["shop/db.yml", "shop/old.yml", "pay/db.yml", "shop/more.yml"];
    assert_eq!(copies.map(|it| site.read(it)), ["a: 1"; 4]);

    git.commit("Remove one", &[("a/shop/old.yml", "")]);
    site.once(&["-folder=a", &url], 0);
    assert_eq!(copies.map(|it| site.read(it)), ["a: 1", "404", "a: 1", "a: 1"]);
    site.once(&["-folder=b", "-cleanup", &url], 0);
    assert_eq!(copies.map(|it| site.read(it)), ["a: 1", "404", "404", "404"]);

    let name = output.split("run it with ").nth(1).and_then(|rest| rest.split_whitespace().next());
    site.once(&[name.expect("the advice"), "-folder=b", &url], 0);
    assert_eq!(copies.map(|it| site.read(it)), ["404", "404", "a: 1", "a: 1"]);
}

#[test]
fn in_a_flat_repository_a_malformed_file_holds_back_only_itself() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    git.commit("Begin", &[("shop.yml", "v: 1"), ("pay.yml", "v: 1"), ("cart.yml", "v: 1")]);
    site.once(&[&url], 0);
    let renamed = [("cart.yml", ""), ("cart.json", "{")];
    git.commit("Break", &[&renamed[..], &[("pay.yml", "v: ["), ("shop.yml", "v: 2")]].concat());
    assert_has(&site.once(&[&url], 1), &["pay.yml:", "cart.json:"]);
    let read = |name: &str| site.read(&format!("application/{name}.yml"));
    assert_eq!(["shop", "pay", "cart"].map(read), ["v: 2", "v: 1", "v: 1"]);
}

#[test]
fn a_fault_on_another_branch_is_a_warning() {
    let (site, git) = (Site::start(), Repository::new());
    git.commit("Begin", &[("shop/a.yml", "a: 1")]);
    git.git(&["checkout", "-b", "wip"]);
    git.commit("Break", &[("shop/a.yml", "a: [")]);
    assert_has(&site.once(&[&git.url()], 0), &["warning: ", "shop/a.yml"]);
    let _sync = site.follow(&[&git.url()]);
    site.wait_for_status("  ok  ");
}

#[test]
fn of_500_branches_and_tags_the_newest_are_labels() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    git.commit("Begin", &[("application.yml", "a: main")]);
    // Each reference has a commit of its own, a second after the one before.
    let import = |names: &mut dyn Iterator<Item = (u32, String)>| {
        let script: String = names
            .map(|(time, name)| {
                format!(
                    "commit refs/{name}\ncommitter Ann <ann@example.com> {} +0000\ndata 1\nx\n\
                     from refs/heads/main\nM 644 inline application.yml\ndata <<END\na: {name}\nEND\n",
                    1_700_000_000 + time
                )
            })
            .collect();
        let file = site.dir.path().join("script");
        fs::write(&file, script).expect("written");
        let mut command = git.command(&["fast-import", "--quiet"]);
        assert!(
            command.stdin(fs::File::open(file).expect("a file")).status().expect("git").success()
        );
    };
    import(&mut (1..=440).map(|number| (number, format!("heads/b{number}"))));
    import(&mut (1..=60).map(|number| (number, format!("tags/v{number}"))));
    let start = support::now();
    assert_has(&site.once(&[&url], 0), &["left out: 450", "labels: 50"]);
    assert!(start.elapsed() < Duration::from_secs(60), "{:?}", start.elapsed());

    import(&mut [(61, "tags/v61".to_owned())].into_iter());
    site.once(&[&url], 0);
    for (label, wanted) in
        [("v61", "200 a: tags/v61"), ("b440", "200 a: heads/b440"), ("v1", "404")]
    {
        site.wait_for_spring(&format!("/{label}/shop-dev.properties"), "", wanted);
    }
    assert_has(&site.once(&["-name=few", "-dry-run", "-label=v1", &url], 0), &["label:v1"]);
}

#[test]
fn only_chosen_references_are_fetched() {
    let (site, git) = (Site::start(), Repository::new());
    git.commit("Begin", &[("shop/a.txt", "1")]);
    git.git(&["checkout", "-b", "other"]);
    let other = git.commit("Other", &[("shop/a.txt", "2")]);
    site.once(&["-label=", &git.url()], 0);
    let cache = fs::read_dir(site.dir.path().join(".cache/muster/sync")).expect("a cache").next();
    let clone = cache.expect("a clone").expect("readable").path().join("clone.git");
    let commits = git.git(&[
        "--git-dir",
        &clone.to_string_lossy(),
        "cat-file",
        "--batch-all-objects",
        "--batch-check",
    ]);
    assert!(commits.contains("commit") && !commits.contains(&other), "{commits}");
}

#[test]
fn a_link_or_a_pointer_of_lfs_is_a_problem_and_the_old_copy_stays() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    let files =
        [("shop/shop-prod.yml", "db: prod"), ("pay/trust.jks", "keys"), ("cart/a.txt", "1")];
    git.commit("Begin", &files);
    site.once(&[&url], 0);
    git.git(&["mv", "shop/shop-prod.yml", "shop/shop-live.yml"]);
    git.git(&["mv", "cart", "basket"]);
    for (target, link) in [("shop-live.yml", "shop/shop-prod.yml"), ("basket", "cart")] {
        std::os::unix::fs::symlink(target, git.0.path().join(link)).expect("linked");
    }
    let pointer =
        format!("version https://git-lfs.github.com/spec/v1\noid sha256:{:064}\nsize 4\n", 0);
    git.commit("Link", &[("pay/trust.jks", &pointer)]);
    assert_has(
        &site.once(&[&url], 1),
        &["shop-prod.yml is a symbolic link", "trust.jks is stored in Git LFS"],
    );
    assert_eq!(files.map(|(name, _)| site.read(name)), files.map(|(_, content)| content));
}

#[test]
fn an_owner_syncs_the_files_of_the_team() {
    let (site, git) = (Site::with_acls(), Repository::new());
    let url = git.url();
    let password = site.dir.path().join("password");
    fs::write(&password, "first").expect("written");
    let file = format!("-password-file={}", password.display());
    let flags = [&format!("-token={ROOT}"), "-user=ann", &file, "shop"];
    assert_eq!(crate::run(&site.agent, &["team", "create"], &flags).0, 0);
    let login = site.agent.http(
        "POST",
        "/v1/acl/login/password",
        r#"{"Name": "ann", "Password": "first"}"#,
    );
    let token = format!("-token={}", login.json()["SecretID"].as_str().expect("a secret"));
    git.commit("Begin", &[("cart/a.txt", "1")]);
    let args = [&token, "-namespace=shop", "-name=conf", &url];
    let first = site.follow(&args);
    site.wait_for("cart/a.txt?ns=shop", "1");
    let second = site.follow(&args);
    second.wait_for("Another process runs");
    let status = || crate::run(&site.agent, &["sync", "status"], &[&token, "-namespace=shop"]);
    crate::eventually("the owner sees the status", || match status() {
        (0, out, _) if out.contains("conf@shop") && out.contains("  ok  ") => Ok(()),
        other => Err(format!("{other:?}")),
    });

    drop(first);
    git.commit("Go on", &[("cart/a.txt", "2")]);
    site.wait_for("cart/a.txt?ns=shop", "2");
    drop(second);
    crate::eventually("the sync has stopped", || match status() {
        (2, out, _) if out.contains("stopped") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    site.once(&[&["-cleanup"], &args[..]].concat(), 0);
    assert_eq!((site.read("cart/a.txt?ns=shop"), status().1), ("404".into(), "No syncs\n".into()));
}
