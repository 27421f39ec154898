use std::sync::Arc;

use model::row::InstanceStatusV1;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::instance::Instance;

const XML: &str = r#"<?xml version="1.0"?>
<instance>
  <hostName>h</hostName><app>a</app><ipAddr>10.0.0.1</ipAddr><status>starting</status>
  <port enabled="false">80</port><securePort enabled="true"> 443 </securePort>
  <dataCenterInfo class="x"><name>Amazon</name><metadata><instance-id>i-1</instance-id></metadata></dataCenterInfo>
  <leaseInfo><durationInSecs>5</durationInSecs><renewalIntervalInSecs>0</renewalIntervalInSecs></leaseInfo>
  <metadata class="java.util.HashMap"><a__b>1 &lt; &#x32;<![CDATA[ & 3]]></a__b><empty/></metadata>
</instance>"#;

fn smallest() -> Value {
    json!({"hostName": "h", "app": "a", "ipAddr": "10.0.0.1", "dataCenterInfo": {"name": "MyOwn"}})
}

fn read(instance: &Value) -> Result<Instance, String> {
    read_registration(json!({"instance": instance}).to_string().as_bytes(), "A", false)
}

fn written(instances: &[Instance], encoding: Encoding) -> String {
    let instances: Vec<_> =
        instances.iter().map(|it| (Arc::new(it.clone()), DeltaAction::Added)).collect();
    let mut writer = DocumentWriter::new(encoding);
    writer.applications("7", "UP_1_", &instances);
    String::from_utf8(writer.finish()).expect("UTF-8")
}

#[test]
fn xml_is_read_in_any_unicode() {
    let utf16: Vec<u8> =
        format!("\u{feff}{XML}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for body in [XML.as_bytes(), &utf16[..], format!("\u{feff}{XML}").as_bytes()] {
        let found = read_registration(body, "a", true).expect("valid");
        assert_eq!((&*found.id, &*found.app, found.main_port()), ("i-1", "A", 443));
        assert_eq!((found.renewal_secs, found.duration_secs), (30, 5));
        assert_eq!(found.status, InstanceStatusV1::Starting);
        assert_eq!(format!("{:?}", found.metadata), r#"{"a_b": "1 < 2 & 3", "empty": ""}"#);
    }
}

#[test]
fn the_record_has_the_text_that_released_versions_have_stored() {
    let mut instance = read_registration(XML.as_bytes(), "a", true).expect("valid");
    instance.derived_metadata = [("secure".into(), "true".into())].into();
    instance.set_text("homePageUrl", "http://h/?a=<&b");
    instance.set_text("vipAddress", "a");
    let wanted = concat!(
        r#"{"instanceId":"i-1","app":"A","hostName":"h","ipAddr":"10.0.0.1","#,
        r#""port":{"$":80,"@enabled":false},"securePort":{"$":443,"@enabled":true},"countryId":1,"#,
        r#""dataCenterInfo":{"name":"Amazon","metadata":{"instance-id":"i-1"}},"#,
        r#""leaseInfo":{"renewalIntervalInSecs":30,"durationInSecs":5},"#,
        r#""derivedMetadata":{"secure":"true"},"metadata":{"a_b":"1 < 2 & 3","empty":""},"#,
        r#""vipAddress":"a","homePageUrl":"http://h/?a=<&b"}"#,
    );
    assert_eq!(instance.record(true), wanted);
    let plain = read(&smallest()).expect("valid").record(false);
    assert!(!plain.to_lowercase().contains("metadata"), "{plain}");
}

#[test]
fn hostile_xml_is_refused() {
    for (body, reason) in [
        (r#"<!DOCTYPE a [<!ENTITY e "x">]><instance>&e;</instance>"#.to_owned(), "DOCTYPE"),
        ("<instance><app>&e;</app></instance>".to_owned(), "predefined"),
        ("<instance a='&e;'/>".to_owned(), "predefined"),
        ("<a>".repeat(10_000), "nested"),
        (
            format!("<a {}/>", (0..99).map(|n| format!("a{n}='' ")).collect::<String>()),
            "attributes",
        ),
        ("<instance>".to_owned(), "Invalid XML"),
        ("[".repeat(10_000), "Invalid JSON"),
    ] {
        let error = read_registration(body.as_bytes(), "a", false).expect_err(reason);
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn incomplete_registrations_get_the_texts_of_eureka() {
    for (field, value, error) in [
        ("hostName", json!(""), "Missing instanceId"),
        ("ipAddr", Value::Null, "Missing ip address"),
        ("app", json!([]), "Missing appName"),
        ("app", json!("b"), "Mismatched appName, expecting A but was B"),
        ("dataCenterInfo", Value::Null, "Missing dataCenterInfo"),
        ("dataCenterInfo", json!({}), "Missing dataCenterInfo Name"),
        ("port", json!({"$": 65_536}), "Invalid port"),
        ("vipAddress", ",".repeat(64).into(), "More than 64 VIP addresses"),
    ] {
        let mut instance = smallest();
        instance[field] = value;
        assert_eq!(read(&instance), Err(error.to_owned()));
    }
}

#[test]
fn lists_are_written_and_read_again() {
    let one = read(&smallest()).expect("valid");
    let all = [
        one.clone(),
        Instance { id: "2".into(), ..one.clone() },
        Instance { app: "B".into(), ..one },
    ];
    let json = Encoding { is_json: true, ..Encoding::default() };
    assert_eq!(read_registry(written(&all, json).as_bytes()), Ok(all.clone().map(Ok).to_vec()));
    let empty =
        r#"{"applications":{"versions__delta":"7","apps__hashcode":"UP_1_","application":[]}}"#;
    assert_eq!(written(&[], json), empty);
    assert!(!written(&all, Encoding { is_compact: true, ..json }).contains("leaseInfo"));
    for wrong in ["", "{}", "[]", "<html>", r#"{"applications":null}"#] {
        assert!(read_registry(wrong.as_bytes()).is_err(), "{wrong}");
    }
}

#[test]
fn keys_of_metadata_become_names_of_xml() {
    let mut instance = smallest();
    instance["metadata"] = json!({"a b": "1", "a:b": "2", "c/d": "3", "c_d": "4", "1": "<\u{1}\r"});
    let xml = written(&[read(&instance).expect("valid")], Encoding::default());
    assert!(xml.contains("<metadata><_>&lt;&#13;</_><a_b>1</a_b><c_d>4</c_d></metadata>"), "{xml}");
}

proptest! {
    #[test]
    fn any_text_survives_both_formats(key in "(?s).{0,6}", value in "(?s:[<&\"{}\\[]|.){0,12}") {
        let mut instance = smallest();
        instance["instanceId"] = value.as_str().into();
        instance["metadata"] = json!({key: value});
        crate::fuzz::registration(json!({"instance": instance}).to_string().as_bytes());
    }

    #[test]
    fn damaged_xml_causes_no_panic(at in 0..XML.len(), byte in any::<u8>()) {
        let mut bytes = XML.as_bytes().to_vec();
        bytes[at] = byte;
        crate::fuzz::registration(&bytes);
        crate::fuzz::registration(&bytes[..at]);
    }
}
