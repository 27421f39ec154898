//! The files of the web UI, as a browser loads them.

use std::path::PathBuf;

use model::rpc::Body;

use super::fixture::{TestServer, config, open_with, reply};
use crate::config::{AclSettings, Config, Manual, UiSettings};

const MANUAL: Manual = Manual {
    file: |name| (name != "missing.json").then(|| name.into()),
    search: |words| words.into(),
};

async fn serve(path: &str, dir: Option<PathBuf>) -> TestServer {
    let ui = Some(UiSettings { path: path.to_owned(), dir, manual: MANUAL });
    open_with(Config { ui, ..config() }, vec![], |_| reply(Body::Names(vec![]))).await
}

/// Returns the path of the main script that a page refers to.
fn script(page: &str) -> &str {
    let (_, rest) = page.split_once("src=\"").expect("a script");
    rest.split_once('"').expect("a quote").0
}

#[tokio::test]
async fn every_page_is_the_index_and_names_versioned_files() {
    let server = serve("/ui/", None).await;
    let root = server.get("/").await;
    assert_eq!((root.status, root.header("location")), (301, Some("/ui/")));
    assert_eq!(server.get("/ui").await.header("location"), Some("/ui/"));
    let index = server.get("/ui/").await;
    assert_eq!((index.status, index.header("cache-control")), (200, Some("no-cache")));
    assert_eq!(index.header("content-type"), Some("text/html; charset=utf-8"));
    assert!(!index.text().contains("{{"), "all placeholders are replaced");
    for page in ["/ui/dc1/services", "/ui/dc1/services/node.js", "/ui/js/nodes", "/ui/dc1/kv/a/"] {
        assert_eq!(server.get(page).await.body, index.body, "{page}");
    }

    let page = index.text();
    let path = script(&page);
    assert!(path.starts_with("/ui/@") && path.ends_with("/js/main.js"), "{path}");
    let main = server.get(path).await;
    assert_eq!((main.status, main.header("x-site")), (200, Some("ours")));
    assert_eq!(main.header("cache-control"), Some("public, max-age=31536000, immutable"));
    assert_eq!(main.header("content-type"), Some("text/javascript; charset=utf-8"));
    assert_eq!(server.get("/ui/js/main.js").await.header("cache-control"), Some("no-cache"));
    let other = path.replace("/ui/@", "/ui/@0");
    for missing in ["/ui/js/none.js", "/ui/css/none.css", &other, &path.replace("main", "none")] {
        assert_eq!(server.get(missing).await.status, 404, "{missing}");
    }
}

#[tokio::test]
async fn start_page_needs_one_style_sheet_and_two_scripts() {
    let server = serve("/tools/ui/", None).await;
    let page = server.get("/tools/ui/").await.text();
    let path = script(&page);
    let files = ["css/all.css", "js/main.js", "js/pages/overview.js"]
        .map(|name| path.replace("js/main.js", name));
    let named = |kind: &str| page.matches(kind).count();
    assert_eq!((named(".css\""), named(".js\"")), (1, 2), "{page}");
    for file in &files {
        assert!(page.contains(&format!("\"{file}\"")), "{page}");
    }
    let [styles, main, overview] = files;
    let styles = server.get(&styles).await.text();
    assert!(styles.contains(".shell {") && !styles.contains("@import"), "{styles}");
    let (main, overview) = (server.get(&main).await.text(), server.get(&overview).await.text());
    let contained =
        |script: &str, module: &str| script.contains(&format!("$modules['js/{module}'] ="));
    assert!(contained(&main, "dom.js") && !contained(&main, "pages/overview.js"));
    assert!(!contained(&overview, "dom.js") && contained(&overview, "pages/overview.js"));
}

#[tokio::test]
async fn known_files_are_not_sent_again() {
    let server = serve("/ui/", None).await;
    let index = server.get("/ui/").await;
    let tag = index.header("etag").expect("a tag");
    for (known, status) in
        [(tag, 304), ("*", 304), (&*format!("\"x\", {tag}"), 304), ("W/\"x\"", 200)]
    {
        let more = format!("If-None-Match: {known}\r\n");
        let seen = server.send("GET", "/ui/dc1/services", &more, b"").await;
        assert_eq!((seen.status, seen.header("etag")), (status, Some(tag)), "{known}");
        assert_eq!(seen.body.is_empty(), status == 304, "{known}");
    }
    let head = server.send("HEAD", "/ui/", "", b"").await;
    assert_eq!((head.status, head.body.len(), head.header("etag")), (200, 0, Some(tag)));
    let plain = server.get("/ui/css/main.css").await;
    for _ in 0..2 {
        let packed = server.send("GET", "/ui/css/main.css", "Accept-Encoding: gzip\r\n", b"").await;
        assert_eq!(packed.header("content-encoding"), Some("gzip"));
        assert!(packed.body.len() < plain.body.len() / 2);
    }
    assert_eq!(server.get("/ui/css/main.css").await.body, plain.body);
}

#[tokio::test]
async fn page_cannot_be_framed_and_configured_headers_take_precedence() {
    let mut config = Config {
        ui: Some(UiSettings { path: "/a/b/".to_owned(), dir: None, manual: MANUAL }),
        acl: AclSettings { enabled: true, default_allow: false, ..AclSettings::default() },
        node_name: "\"><b>".to_owned(),
        ..config()
    };
    let headers = &mut config.reloadable.http_response_headers;
    headers.insert("referrer-policy".to_owned(), "origin".to_owned());
    let server = open_with(config, vec![], |_| reply(Body::Names(vec![]))).await;
    let index = server.get("/a/b/dc1/services").await;
    let policy = index.header("content-security-policy").expect("a policy");
    assert!(policy.contains("frame-ancestors 'none'") && !policy.contains("unsafe"), "{policy}");
    assert_eq!(index.header("x-content-type-options"), Some("nosniff"));
    assert_eq!(index.header("referrer-policy"), Some("origin"));
    let page = index.text();
    assert!(script(&page).starts_with("/a/b/@") && !page.contains("\"><b>"), "{page}");
    assert!(page.contains("data-acl=\"on\""), "no token is needed for the page: {page}");
    assert_eq!(server.get("/ui/").await.status, 404);
}

#[tokio::test]
async fn folder_replaces_the_files_and_no_path_leaves_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = dir.path().join("ui");
    std::fs::create_dir_all(folder.join("js")).expect("a folder");
    std::fs::write(dir.path().join("secret.js"), "secret").expect("written");
    std::fs::write(folder.join("index.html"), "<script src=\"{{assets}}js/main.js\">")
        .expect("written");
    std::fs::write(folder.join("js/main.js"), "main").expect("written");
    std::os::unix::fs::symlink("../../secret.js", folder.join("js/link.js")).expect("a link");
    let server = serve("/ui/", Some(folder.clone())).await;
    assert_eq!(server.get("/ui/dc1/services").await.text(), "<script src=\"/ui/js/main.js\">");
    let main = server.get("/ui/js/main.js").await;
    assert_eq!((&*main.text(), main.header("cache-control")), ("main", Some("no-cache")));
    for outside in
        ["/ui/..%2Fsecret.js", "/ui/js/..%2F..%2Fsecret.js", "/ui/js/link.js", "/ui/%2Fetc"]
    {
        assert_ne!(server.get(outside).await.text(), "secret", "{outside}");
    }
    assert_eq!(server.get("/ui/js/link.js").await.status, 404);
    std::fs::remove_file(folder.join("index.html")).expect("removed");
    assert_eq!(server.get("/ui/").await.status, 404);
}

#[tokio::test]
async fn manual_is_served_also_with_a_folder_and_examples_stay_text() {
    let server = serve("/ui/", Some(PathBuf::from("/nonexistent"))).await;
    for (path, body, kind) in [
        ("using/dns.json", "using/dns.json", "application/json"),
        ("search?q=%3Cb%3E+c", "<b> c", "application/json"),
        ("pictures/a.png", "pictures/a.png", "image/png"),
        ("examples/a.html", "examples/a.html", "text/plain; charset=utf-8"),
    ] {
        let seen = server.get(&format!("/ui/@manual/{path}")).await;
        assert_eq!((&*seen.text(), seen.header("content-type")), (body, Some(kind)));
        assert_eq!(seen.header("cache-control"), Some("no-cache"), "an upgrade changes it");
    }
    assert_eq!(server.get("/ui/@manual/missing.json").await.status, 404);
}
