//! Requests with many keys, or with large results.

use etcd::messages::request_op::Request;
use etcd::messages::response_op::Response;
use etcd::messages::{
    DeleteRangeRequest, RangeRequest, RangeResponse, RangeStreamResponse, RequestOp, TxnRequest,
    TxnResponse,
};
use prost::Message as _;
use support::grpc::GrpcError;

use super::client::{EtcdClient, PORT, bytes, get, patiently, put, refused};
use crate::harness::DevAgent;

/// Writes the keys `k0`, `k1` and so on in one transaction.
async fn put_many(etcd: &EtcdClient, count: usize) -> Result<TxnResponse, GrpcError> {
    let op = |n| RequestOp { request: Some(Request::RequestPut(put(&format!("k{n}"), "v"))) };
    let txn = TxnRequest { success: (0..count).map(op).collect(), ..TxnRequest::default() };
    etcd.0.call("/etcdserverpb.KV/Txn", &txn).await
}

fn all_keys() -> RangeRequest {
    RangeRequest { range_end: bytes("l"), ..get("k") }
}

/// Returns the merged parts of a range. Changes its last key after each part.
async fn streamed(etcd: &EtcdClient, request: &RangeRequest) -> Result<RangeResponse, GrpcError> {
    let (mut sender, mut receiver) = etcd.0.open("/etcdserverpb.KV/RangeStream").await?;
    sender.send(request)?;
    let mut merged = RangeResponse::default();
    while let Some(part) = patiently("a part", receiver.next::<RangeStreamResponse>()).await? {
        let part = part.range_response.expect("a part").encode_to_vec();
        assert!(merged.header.is_none() && part.len() < 2 << 20);
        merged.merge(&part[..]).expect("a range");
        etcd.put("kz", "changed").await?;
    }
    Ok(merged)
}

#[tokio::test]
async fn the_parts_of_a_streamed_range_add_up_to_the_range() {
    let dev = DevAgent::start(PORT);
    let etcd = EtcdClient::of(&dev).await;
    put_many(&etcd, 128).await.expect("written");
    for number in 100..112 {
        etcd.put(&format!("k{number}"), &"v".repeat(400_000)).await.expect("written");
    }
    for request in [
        all_keys(),
        RangeRequest { limit: 20, ..all_keys() },
        RangeRequest { keys_only: true, limit: 129, ..all_keys() },
        RangeRequest { count_only: true, ..all_keys() },
        get("k1"),
        get("missing"),
    ] {
        let whole = etcd.range(&request).await.expect("read");
        let merged = streamed(&etcd, &request).await.expect("streamed");
        assert_eq!(merged.header, whole.header, "{request:?}");
        assert!(merged == whole, "{request:?}");
    }
    refused(streamed(&etcd, &RangeRequest { sort_order: 2, ..all_keys() }).await, 12, "sort");
    refused(
        streamed(&etcd, &RangeRequest { min_mod_revision: 2, ..all_keys() }).await,
        12,
        "filters",
    );
}

#[tokio::test]
async fn a_setting_allows_larger_transactions() {
    let dev = DevAgent::start(&format!("{PORT}\netcd {{ max_txn_ops = 2000 }}"));
    let etcd = EtcdClient::of(&dev).await;
    refused(put_many(&etcd, 2_001).await, 3, "too many operations");
    assert_eq!(put_many(&etcd, 2_000).await.map(|done| done.responses.len()), Ok(2_000));
}

#[tokio::test]
async fn a_deletion_in_a_transaction_returns_more_values_than_a_write_can() {
    let dev = DevAgent::start(PORT);
    let (etcd, value) = (EtcdClient::of(&dev).await, "v".repeat(1_500_000));
    for number in 0..24 {
        etcd.put(&format!("k{number}"), &value).await.expect("written");
    }
    let request = DeleteRangeRequest { key: bytes("k"), range_end: bytes("l"), prev_kv: true };
    let txn = |steps: Vec<Request>| TxnRequest {
        success: steps.into_iter().map(|it| RequestOp { request: Some(it) }).collect(),
        ..TxnRequest::default()
    };
    let steps = [Request::RequestPut(put("k0", "new")), Request::RequestDeleteRange(request)];
    let request = txn(steps.map(|step| Request::RequestTxn(txn(vec![step]))).into());
    let done: TxnResponse = etcd.0.call("/etcdserverpb.KV/Txn", &request).await.expect("deleted");
    let Some(Response::ResponseTxn(done)) = &done.responses[1].response else { panic!("no txn") };
    let Some(Response::ResponseDeleteRange(done)) = &done.responses[0].response else {
        panic!("no deletion")
    };
    let unchanged = done.prev_kvs.iter().filter(|row| row.value == value).count();
    assert_eq!((done.deleted, unchanged, done.prev_kvs[0].value.len()), (24, 23, 3));
    assert_eq!(etcd.range(&all_keys()).await.map(|found| found.count), Ok(0));
}
