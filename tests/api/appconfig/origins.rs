//! Contents that are made from a secret draft stay secret.

use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;

use super::start_with;

#[test]
fn grey_rules_and_copies_of_a_secret_draft_are_encrypted() {
    let key = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&key, "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=").expect("written");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).expect("changed");
    let settings = format!("appconfig {{ master_key_file = \"{}\" }}", key.path().display());
    let (centre, _) = start_with(&settings, "");
    let put = |path: &str, body: &str| centre.agent.put(&format!("/v1/appconfig/{path}"), body);
    let file = |name: &str| centre.agent.json(&format!("/v1/appconfig/file/shop/{name}?meta"));
    let rule = |content: &str| json!({"Match": [{"Percent": 5}], "Content": content}).to_string();
    for name in ["grey", "copy", "other"] {
        put(&format!("file/shop/{name}"), "open");
        put(&format!("draft/shop/{name}?secret"), "hunter2");
    }

    put("grey/shop/grey?rule=r", &rule("hunter2, edited"));
    assert_eq!(centre.agent.http("DELETE", "/v1/appconfig/draft/shop/grey", "").status, 200);
    put("grey/shop/grey?rule=r", &rule("hunter2, edited again"));
    assert_eq!(file("grey")["Rules"][0]["Secret"], true);
    assert_eq!(file("grey")["Secret"], false);

    put("promote/shop/grey?rule=r", "");
    put("file/shop/copy", "hunter2");
    put("file/shop/other", "unrelated");
    assert_eq!(
        ["grey", "copy", "other"].map(|name| file(name)["Secret"] == true),
        [true, true, false]
    );
    let found = centre.agent.json("/v1/search?q=hunter2");
    assert_eq!(found["Files"], json!([]), "{found}");
}
