//! Transactions: `/v1/txn`.

use std::time::Duration;

use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;

use super::{ApiClient, ApiError, ApiResult, parse};

/// Time limit of a transaction, which can carry megabytes between regions.
const TIME_MAX: Duration = Duration::from_secs(60);

/// The reason why one operation has rolled its transaction back.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OperationError {
    /// Position of the operation in the transaction.
    pub op_index: usize,
    /// The agent's text.
    pub what: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FailedTransaction {
    errors: Vec<OperationError>,
}

impl ApiClient {
    /// Sends a transaction. Returns the operations that have failed; if there are none, it is applied.
    pub async fn transaction(&self, operations: Vec<Value>) -> ApiResult<Vec<OperationError>> {
        let request = self.request(Method::PUT, "/v1/txn").json(&operations.into());
        let response = request.within(TIME_MAX).await?;
        match response.status {
            StatusCode::OK => Ok(Vec::new()),
            StatusCode::CONFLICT => match parse(&response.body) {
                Ok(FailedTransaction { errors }) if !errors.is_empty() => Ok(errors),
                _ => Err(response.error()),
            },
            _ => Err(response.error()),
        }
    }

    /// Like [`ApiClient::transaction`], but the first failed operation is a refusal with the status 409.
    pub async fn commit(&self, operations: Vec<Value>) -> ApiResult<()> {
        match self.transaction(operations).await?.into_iter().next() {
            Some(error) => Err(ApiError::Refused(StatusCode::CONFLICT, error.what)),
            None => Ok(()),
        }
    }
}
