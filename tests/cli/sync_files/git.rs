//! Repositories on disk.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use serde_json::json;

use super::{DRIVER_RULES, ROOT, Repository, Site, assert_has};

#[test]
fn a_commit_is_one_change_for_each_app_and_is_written_once() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    let files = [("shop/a.yml", "a: 1"), ("shop/conf/b.txt", "b"), ("application.yml", "c: 1")];
    let first = git.commit("Begin", &[&files[..], &[(".github/ci.yml", "{")]].concat());
    assert_has(&site.once(&["-dry-run", &url], 0), &["Would publish shop/conf/b.txt"]);
    assert_eq!(site.read("shop/a.yml"), "404");
    site.once(&["-name=conf", &url], 0);
    assert_eq!(site.read("application/application.yml"), "c: 1");
    let comment = format!("Begin (Ann <ann@example.com>, {first}) [sync conf from git]");
    assert_eq!(site.newest_release("shop/a.yml")["Comment"], comment);

    let second = git.commit("Second", &[("shop/a.yml", "a: 2")]);
    let third = git.commit("Third", &[("shop/conf/b.txt", "")]);
    let other = git.commit("Other app", &[("cart/c.txt", "c")]);
    site.once(&["-name=conf", &url], 0);
    let [changed, deleted] = ["shop/a.yml", "shop/conf/b.txt"].map(|it| site.newest_release(it));
    assert_eq!((&changed["Index"], &deleted["Kind"]), (&deleted["Index"], &json!("delete")));
    let comment = changed["Comment"].to_string();
    assert_has(&comment, &["Second", &second, "Third", &third]);
    assert!(!comment.contains(&first) && !comment.contains(&other), "{comment}");

    let index = site.files_index();
    fs::remove_dir_all(site.dir.path().join(".cache")).expect("there was a clone");
    site.once(&["-name=conf", &url], 0);
    assert_eq!(site.files_index(), index);

    site.api.put("file/shop/own.txt", "own");
    site.once(&["-name=conf", "-cleanup", &url], 0);
    assert_eq!(
        ["shop/a.yml", "cart/c.txt", "shop/own.txt"].map(|it| site.read(it)),
        ["404", "404", "own"]
    );
}

#[test]
fn a_malformed_file_holds_back_only_its_app() {
    let (site, git) = (Site::start(), Repository::new());
    git.commit("Begin", &[("shop/a.yml", "a: 1"), ("shop/b.yml", "b: 1"), ("cart/c.yml", "c: 1")]);
    let _sync = site.follow(&[&git.url()]);
    site.wait_for_status("files: 3, apps: 2");
    git.commit(
        "Break",
        &[("shop/a.yml", "a: 2"), ("shop/b.yml", "b: 1\nb: 2"), ("cart/c.yml", "c: 2")],
    );
    site.wait_for_status("shop/b.yml:2:1: duplicate key");
    assert_eq!([site.read("shop/a.yml"), site.read("cart/c.yml")], ["a: 1", "c: 2"]);
    git.commit("Repair", &[("shop/b.yml", "b: 2")]);
    site.wait_for("shop/a.yml", "a: 2");
    site.wait_for_status("  ok  ");
}

#[test]
fn a_rollback_lasts_until_git_changes_that_file() {
    for is_secret in [false, true] {
        let (site, git) = (Site::start(), Repository::new());
        let url = git.url();
        site.api.put("policy/shop", json!({"Secret": is_secret}).to_string());
        for content in ["a: good", "a: bad"] {
            git.commit(content, &[("shop/a.yml", content)]);
            site.once(&[&url], 0);
        }
        site.api.put("rollback/shop/a.yml?to=1", "");
        git.commit("Another file", &[("shop/b.yml", "b: 1")]);
        git.git(&["reset", "--soft", "HEAD~2"]);
        git.commit("Squashed", &[]);
        let sync = site.follow(&[&url]);
        site.wait_for_status("shop/a.yml differs from the source");
        assert_eq!([site.read("shop/a.yml"), site.read("shop/b.yml")], ["a: good", "b: 1"]);

        git.commit("Revert", &[("shop/a.yml", "a: good")]);
        sync.wait_for("Published shop/a.yml");
        git.commit("Apply again", &[("shop/a.yml", "a: bad")]);
        site.wait_for("shop/a.yml", "a: bad");
        assert_eq!(site.newest_release("shop/a.yml")["Secret"], is_secret);
    }
}

#[test]
fn rewritten_history_is_followed_but_a_lost_repository_removes_nothing() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    git.commit("Begin", &[("shop/a.txt", "1")]);
    git.commit("Dropped later", &[("shop/a.txt", "2"), ("shop/b.txt", "2")]);
    site.once(&[&url], 0);
    git.git(&["reset", "--hard", "HEAD~"]);
    // A git that was killed leaves its locks behind.
    let cache = fs::read_dir(site.dir.path().join(".cache/muster/sync")).expect("a cache").next();
    let clone = cache.expect("a clone").expect("readable").path().join("clone.git");
    assert_eq!(fs::metadata(&clone).expect("a clone").mode() & 0o077, 0, "others can read it");
    fs::write(clone.join("refs/heads/main.lock"), "").expect("written");
    site.once(&[&url], 0);
    assert_eq!([site.read("shop/a.txt"), site.read("shop/b.txt")], ["1", "404"]);

    assert_has(&site.once(&["-folder=typo", &url], 1), &["main has no files in the -folder"]);
    assert_has(&site.once(&["-branch=--all", &url], 1), &["has no branch or tag --all"]);
    git.commit("Nothing left", &[("shop/a.txt", "")]);
    assert_has(&site.once(&[&url], 1), &["use -cleanup"]);
    fs::remove_dir_all(git.0.path().join(".git")).expect("removed");
    assert_has(&site.once(&[&url], 1), &["git ls-remote has failed"]);
    git.git(&["init"]);
    assert_has(&site.once(&[&url], 1), &["no default branch"]);
    assert_eq!(site.read("shop/a.txt"), "1");
}

#[test]
fn links_are_not_followed_and_names_stay_text() {
    let (site, git) = (Site::start(), Repository::new());
    let outside = site.dir.path().join("outside.txt");
    fs::write(&outside, "outside").expect("written");
    let names = ["--all", ":(top)x", "shop/größe *.txt", "shop/\x1b[2J.txt", "my docs/a.txt"];
    git.commit("First", &[("pay/a.txt", "a")]);
    std::os::unix::fs::symlink(&outside, git.0.path().join("pay/link.txt")).expect("linked");
    git.commit("--help \x1b[31m [sync other from git]", &names.map(|name| (name, "x")));
    git.git(&["update-ref", "refs/tags/--output=x", "HEAD"]);
    let output = site.once(&["-name=conf", &git.url()], 1);
    assert_has(
        &output,
        &["pay/link.txt is a symbolic link", r"shop/\u{1b}[2J.txt is not copied", "invalid app"],
    );
    assert!(!output.contains('\x1b'), "{output}");
    let copied = [
        "application/--all",
        "application/:(top)x",
        "shop/gr%C3%B6%C3%9Fe%20*.txt",
        "pay/link.txt",
    ];
    assert_eq!(copied.map(|it| site.read(it)), ["x", "x", "x", "404"]);
    let comment = site.newest_release("application/--all")["Comment"].take();
    assert!(comment.as_str().is_some_and(|it| it.starts_with(r"--help \u{1b}[31m")), "{comment}");
    assert!(!site.once(&["-name=conf", &git.url()], 1).contains("Published"));
}

#[test]
fn files_of_others_are_changed_only_after_adoption() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    site.api.put("file/shop/a.txt", "by hand");
    git.commit(
        "Begin",
        &[("etc/a.txt", "git"), ("etc/b.txt", "git"), ("etc/x.json", "{"), ("c.txt", "c")],
    );
    let options = ["-folder=etc", "-single-app=shop", "-exclude=*.json"];
    let once = |more: &[&str], code| site.once(&[&options[..], more, &[&url]].concat(), code);
    assert_has(&once(&["-name=one"], 1), &["shop/a.txt is not copied: it exists here already"]);
    assert_eq!(
        ["shop/a.txt", "shop/b.txt", "shop/c.txt"].map(|it| site.read(it)),
        ["by hand", "git", "404"]
    );
    assert_has(
        &once(&["-name=two", "-adopt"], 0),
        &["shop/b.txt is not copied: it belongs to the sync one"],
    );
    once(&["-name=one", "-cleanup"], 0);
    assert_eq!([site.read("shop/a.txt"), site.read("shop/b.txt")], ["git", "404"]);
}

#[test]
fn a_large_commit_takes_several_batches_and_a_large_file_is_named() {
    let (site, git) = (Site::start(), Repository::new());
    let names: Vec<String> = (0..300).map(|number| format!("shop/{number}.txt")).collect();
    let (large, huge) = ("x".repeat((1 << 20) + 1), "x".repeat((8 << 20) + 1));
    let mut files: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "x")).collect();
    files.extend([("cart/large.txt", &*large), ("pay/huge.txt", &*huge)]);
    git.commit("Begin", &files);
    assert_has(
        &site.once(&[&git.url()], 1),
        &["cart/large.txt", "pay/huge.txt has more than", "files: 300,"],
    );
}

#[test]
fn branches_and_tags_are_labels_for_spring() {
    let (site, git) = (Site::start(), Repository::new());
    let url = git.url();
    git.commit("Begin", &[("shop/shop.yml", "a: v1")]);
    git.git(&["tag", "-a", "-m", "First", "v1"]);
    git.commit("Go on", &[("shop/shop.yml", "a: main"), ("application.yml", "b: main")]);
    git.git(&["checkout", "-b", "feature/x"]);
    git.commit("Try", &[("shop/shop.yml", "a: feature")]);
    site.once(&[&url], 0);
    for (label, wanted) in [
        ("", "200 b: main; a: main"),
        ("/main", "200 b: main; a: main"),
        ("/feature(_)x", "200 b: main; a: feature"),
        ("/v1", "200 a: v1"),
        ("/v2", "404"),
    ] {
        site.wait_for_spring(&format!("{label}/shop-dev.properties"), "", wanted);
    }
    assert_eq!(site.newest_release("shop/shop.yml")["Release"], 1, "other clients see no branch");

    site.api.put("file/shop/shop.yml?secret", "a: main");
    git.git(&["tag", "-d", "v1"]);
    site.once(&["-branch=feature/x", &url], 0);
    assert_eq!(site.newest_release("shop/shop.yml?variant=label:main")["Secret"], true);
    site.api.put("file/shop/shop.yml", "a: emergency");
    for (label, wanted) in [
        ("/main", "200 b: main; a: main"),
        ("/feature(_)x", "200 b: main; a: emergency"),
        ("/v1", "404"),
    ] {
        site.wait_for_spring(&format!("{label}/shop-dev.properties"), "", wanted);
    }
}

#[test]
fn search_paths_and_labels_keep_to_permissions() {
    let (site, git) = (Site::with_acls(), Repository::new());
    let files = [
        ("shop.yml", "a: top\nb: top\nc: top"),
        ("common1/application.yml", "b: common\nc: common"),
        ("apps/shop/application.yml", "c: own\nspring.config.import: ../../more.yml"),
        ("more.yml", "d: imported"),
    ];
    git.commit("Begin", &files);
    git.git(&["checkout", "-b", "next"]);
    git.commit("Next", &[("apps/shop/shop-prod.yml", "a: hidden")]);
    site.once(&["-search-path=common*,apps/{application}", &git.url()], 0);
    let rules = r#"appconfig_prefix "" { policy = "read" } appconfig "shop/shop-prod.yml" { policy = "deny" }"#;
    let token = site.token("shop", rules);
    for label in ["", "/next"] {
        let properties = site.spring(&format!("{label}/shop-dev.properties"), &token);
        assert_has(&properties, &["200 ", "a: top", "b: common", "c: own", "d: imported"]);
    }
    assert_has(&site.spring("/next/shop-prod.properties", ROOT), &["a: hidden"]);
    assert_has(&site.spring("/next/shop-prod.properties", &token), &["403 ", "shop/shop-prod.yml"]);
}

#[test]
fn with_approvals_a_commit_becomes_drafts() {
    let (site, git) = (Site::with_acls(), Repository::new());
    let rules = format!(r#"{DRIVER_RULES} appconfig_prefix "pay/" {{ policy = "write" }}"#);
    let (url, token) = (git.url(), format!("-token={}", site.token("sync", &rules)));
    let once = |code| site.once(&[&token, &url], code);
    let approve = |name: &str| {
        let revision = site.api.ok("GET", &format!("draft/pay/{name}?meta"), "")["Revision"].take();
        site.api.put(&format!("approve/pay/{name}?draft={revision}"), "");
        site.api.put(&format!("file/pay/{name}?draft={revision}"), "");
    };
    site.api.put("file/other/a.txt", "unreadable for the sync");
    git.commit("Begin", &[("pay/a.txt", "1"), ("pay/b.txt", "1")]);
    once(0);
    site.api.put("policy/pay", r#"{"Approvals": 1}"#);
    let id = git.commit("Raise", &[("pay/a.txt", "2"), ("pay/b.txt", ""), ("pay/c.txt", "2")]);
    assert_has(&once(0), &["Saved a draft of pay/a.txt", "Proposed to delete pay/b.txt"]);
    assert_has(&site.api.get("approvals").text(), &["Raise", &id]);
    assert_eq!(["pay/a.txt", "pay/b.txt", "pay/c.txt"].map(|it| site.read(it)), ["1", "1", "404"]);
    let index = site.files_index();
    assert_has(&once(0), &["pay/a.txt has a draft that waits"]);
    assert_eq!(site.files_index(), index);

    approve("a.txt");
    approve("b.txt");
    git.commit("Withdraw", &[("pay/c.txt", "")]);
    assert_has(&once(0), &["Dropped the draft of pay/c.txt", "files: 1,"]);
    assert_eq!(
        [
            site.read("pay/a.txt"),
            site.read("pay/b.txt"),
            site.read("/v1/appconfig/approvals").trim().into()
        ],
        ["2", "404", "[]"]
    );

    site.api.put("draft/pay/a.txt", "by hand");
    git.commit("Again", &[("pay/a.txt", "3"), ("cart/a.txt", "3")]);
    assert_has(&once(1), &["pay/a.txt has a draft by another author", "app cart: ", "403"]);
    assert_eq!(site.read("/v1/appconfig/draft/pay/a.txt"), "by hand");
}

#[test]
fn a_second_process_takes_over_and_writes_nothing_again() {
    let (site, git) = (Site::start(), Repository::new());
    site.api.put("/v1/namespace", r#"{"Name": "prod"}"#);
    git.commit("Begin", &[("shop/a.txt", "1"), ("shop/b.txt", "1")]);
    let args = ["-namespace=prod", &git.url()];
    let first = site.follow(&args);
    site.wait_for_status("files: 2");
    let second = site.follow(&args);
    second.wait_for("Another process runs");
    drop(first);
    git.commit("Go on", &[("shop/a.txt", "2")]);
    second.wait_for("Up to date");
    assert_eq!([site.read("shop/a.txt?ns=prod"), site.read("shop/a.txt")], ["2", "404"]);
    assert_eq!(second.output().matches("Published").count(), 1, "{}", second.output());
}
