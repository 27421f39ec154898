//! Encodes network coordinates as JSON and parses updates (Consul API docs, /v1/coordinate).

use std::sync::Arc;

use serde_json::Value;

use super::input::{InputError, ObjectReader};
use super::json::{Json, ObjectWriter};
use crate::row::{CoordinateV1, NodeCoordinateV1};
use crate::rpc::CoordinateMap;

/// Consul's name for the network area that contains the servers of all datacenters.
const WAN: &str = "WAN";

/// Writes a coordinate.
pub fn coordinate(json: &mut Json, row: &CoordinateV1) {
    json.object(|fields| {
        fields.name("Vec").array(row.position, Json::float);
        fields.name("Error").float(row.error);
        fields.name("Adjustment").float(row.adjustment);
        fields.name("Height").float(row.height);
    });
}

fn node(json: &mut Json, row: &NodeCoordinateV1) {
    json.object(|fields: &mut ObjectWriter<'_>| {
        fields.text("Node", &row.node);
        fields.text("Segment", &row.segment);
        coordinate(fields.name("Coord"), &row.coordinate);
    });
}

/// Encodes the coordinates of nodes.
pub fn nodes(rows: &[Arc<NodeCoordinateV1>]) -> Vec<u8> {
    let mut json = Json::with_capacity(2 + rows.len() * 300);
    json.array(rows, |json, row| node(json, row));
    json.into_bytes()
}

/// Encodes the coordinates of the servers in each datacenter.
pub fn maps(maps: &[CoordinateMap]) -> Vec<u8> {
    let mut json = Json::default();
    json.array(maps, |json, map| {
        json.object(|fields| {
            fields.text("Datacenter", &map.datacenter);
            fields.text("AreaID", WAN);
            fields.name("Coordinates").array(&map.servers, node);
        });
    });
    json.into_bytes()
}

/// Reasons why an update is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CoordinateUpdateError {
    /// The body does not have the right form.
    #[error("Request decode failed: {0}")]
    Decode(#[from] InputError),
    /// The coordinate does not have eight dimensions.
    #[error("incompatible coordinate")]
    Dimensions,
}

/// Parses the body of an update. Unknown fields are ignored.
pub fn update(body: &Value) -> Result<NodeCoordinateV1, CoordinateUpdateError> {
    let mut object = ObjectReader::new(body, "CoordinateUpdateRequest")?;
    let (node, segment) = (object.text(&["Node"])?, object.text(&["Segment"])?);
    let given = object.take(&["Coord"]).unwrap_or(&Value::Null);
    let mut given = ObjectReader::new(given, "Coordinate")?;
    let position = given.floats("Vec")?;
    let (error, adjustment) = (given.float("Error")?, given.float("Adjustment")?);
    let height = given.float("Height")?;
    let position = position.try_into().map_err(|_| CoordinateUpdateError::Dimensions)?;
    Ok(NodeCoordinateV1 {
        node: node.into(),
        segment: segment.into(),
        coordinate: CoordinateV1 { position, error, adjustment, height },
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::api::input::first_value;

    fn row(coordinate: CoordinateV1) -> NodeCoordinateV1 {
        NodeCoordinateV1 { node: "n1".into(), segment: "".into(), coordinate }
    }

    #[test]
    fn lists_are_as_consul_writes_them() {
        let begin = row(CoordinateV1::default());
        let one = r#"{"Node":"n1","Segment":"","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}}"#;
        assert_eq!(String::from_utf8_lossy(&nodes(&[begin.clone().into()])), format!("[{one}]"));
        assert_eq!(nodes(&[]), b"[]");
        let map = CoordinateMap { datacenter: "dc1".into(), servers: vec![begin] };
        let text = format!(r#"[{{"Datacenter":"dc1","AreaID":"WAN","Coordinates":[{one}]}}]"#);
        assert_eq!(String::from_utf8_lossy(&maps(&[map])), text);
    }

    #[test]
    fn updates_are_read_and_wrong_ones_refused_in_consuls_words() {
        let place = [1, 2, 3, 4, 5, 6, 7, 8].map(f64::from);
        let coord = json!({"Vec": place, "Error": 0.5, "Adjustment": -1e-9, "Height": 3});
        let body = json!({"Node": "n1", "Segment": "a", "Partition": "", "Coord": coord});
        let read = update(&body).expect("valid");
        let coordinate =
            CoordinateV1 { position: place, error: 0.5, adjustment: -1e-9, height: 3.0 };
        assert_eq!(read, NodeCoordinateV1 { segment: "a".into(), ..row(coordinate) });
        for (body, text) in [
            (json!({"Node": "n1"}), "incompatible coordinate"),
            (json!({"Node": "n1", "Coord": {"Vec": [1, 2]}}), "incompatible coordinate"),
            (
                json!({"Coord": {"Vec": "x"}}),
                "Request decode failed: json: cannot unmarshal string into Go struct field \
                 Coordinate.Vec of type []float64",
            ),
            (
                json!({"Coord": {"Height": "x"}}),
                "Request decode failed: json: cannot unmarshal string into Go struct field \
                 Coordinate.Height of type float64",
            ),
        ] {
            assert_eq!(update(&body).expect_err("wrong").to_string(), text);
        }
    }

    proptest! {
        #[test]
        fn coordinates_are_encoded_and_decoded_without_loss(
            numbers in prop::array::uniform11(prop::num::f64::NORMAL | prop::num::f64::ZERO),
        ) {
            let coordinate = CoordinateV1 {
                position: std::array::from_fn(|i| numbers[i]),
                error: numbers[8],
                adjustment: numbers[9],
                height: numbers[10],
            };
            let shown = nodes(&[row(coordinate).into()]);
            let list = first_value(&shown).expect("JSON");
            prop_assert_eq!(update(&list[0]), Ok(row(coordinate)));
        }
    }
}
