//! The record of an instance: the fields for which the catalog has no place, as Eureka's JSON.
//!
//! The catalog keeps this text, so later releases must be able to read it. It also compares the text, so
//! another order of the fields would make each instance count as changed once.

use model::Name;
use model::row::NameMap;
use serde::{Serialize, Serializer};

use crate::instance::{Instance, Port, TEXT_FIELDS};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InstanceRecord<'a> {
    instance_id: &'a str,
    app: &'a str,
    host_name: &'a str,
    ip_addr: &'a str,
    port: Port,
    secure_port: Port,
    country_id: i32,
    data_center_info: DataCenterRecord<'a>,
    lease_info: LeaseRecord,
    #[serde(skip_serializing_if = "NameMap::is_empty")]
    derived_metadata: &'a NameMap,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a NameMap>,
    #[serde(flatten, serialize_with = "write_texts")]
    texts: &'a [Option<Name>],
}

#[derive(Serialize)]
struct DataCenterRecord<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "NameMap::is_empty")]
    metadata: &'a NameMap,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LeaseRecord {
    renewal_interval_in_secs: u32,
    duration_in_secs: u32,
}

impl Instance {
    /// Returns the record that the catalog keeps.
    pub fn record(&self, with_metadata: bool) -> String {
        let record = InstanceRecord {
            instance_id: &self.id,
            app: &self.app,
            host_name: &self.host,
            ip_addr: &self.address,
            port: self.port,
            secure_port: self.secure_port,
            country_id: self.country,
            data_center_info: DataCenterRecord {
                name: self.data_center,
                metadata: &self.amazon_metadata,
            },
            lease_info: LeaseRecord {
                renewal_interval_in_secs: self.renewal_secs,
                duration_in_secs: self.duration_secs,
            },
            derived_metadata: &self.derived_metadata,
            metadata: with_metadata.then_some(&self.metadata),
            texts: &self.texts,
        };
        serde_json::to_string(&record).expect("all names of fields are texts")
    }
}

/// Writes the values of [`TEXT_FIELDS`] that are present.
fn write_texts<S: Serializer>(texts: &[Option<Name>], to: S) -> Result<S::Ok, S::Error> {
    let fields = TEXT_FIELDS.iter().zip(texts);
    to.collect_map(fields.filter_map(|((field, _), text)| Some((field, text.as_deref()?))))
}
