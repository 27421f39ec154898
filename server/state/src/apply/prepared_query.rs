//! Stores and deletes prepared queries. Rejections contain Consul's error messages.

use std::sync::Arc;

use model::command::{Outcome, PreparedQueryCommandV1, Rejection};
use model::row::PreparedQueryV1;
use model::{LogIndex, QueryId};

use super::ApplyContext;
use crate::fold::fold;

impl ApplyContext<'_> {
    pub(super) fn prepared_query(
        &mut self,
        command: &PreparedQueryCommandV1,
    ) -> Result<Outcome, Rejection> {
        match command {
            PreparedQueryCommandV1::Create(row) => {
                if self.space.prepared_queries.get(row.id).is_some() {
                    return Err(failed(format!("prepared query {} exists already", row.id)));
                }
                self.put_query(row, self.index)?;
            }
            PreparedQueryCommandV1::Update(row) => {
                let old = self.space.prepared_queries.get(row.id).ok_or_else(|| unknown(row.id))?;
                let created = old.create_index;
                self.put_query(row, created)?;
            }
            PreparedQueryCommandV1::Delete(id) => {
                if !self.delete_query(*id) {
                    return Err(unknown(*id));
                }
            }
        }
        Ok(Outcome::Done)
    }

    fn put_query(&mut self, row: &PreparedQueryV1, created: LogIndex) -> Result<(), Rejection> {
        self.check_query(row)?;
        let (create_index, modify_index) = (created, self.index);
        let row = self.interned(PreparedQueryV1 { create_index, modify_index, ..row.clone() });
        let before = self.space.prepared_queries.put(Arc::clone(&row));
        self.changed(before, Some(row));
        Ok(())
    }

    /// Checks that the query's name is not the name or the id of another query. Clients execute a
    /// query by its name or its id, so a text must never stand for two queries.
    fn check_query(&self, row: &PreparedQueryV1) -> Result<(), Rejection> {
        let (queries, name) = (&self.space.prepared_queries, &row.name);
        let taken = match name.is_empty() {
            false => queries.named(&fold(name)),
            true if row.is_template() => queries.catch_all(),
            true => None,
        };
        if taken.is_some_and(|taken| taken.id != row.id) {
            return Err(failed(match name.is_empty() {
                false => format!("name '{name}' aliases an existing query name"),
                true => "a query template with an empty name already exists".into(),
            }));
        }
        if name.parse().is_ok_and(|id| queries.get(id).is_some()) {
            return Err(failed(format!("name '{name}' aliases an existing query ID")));
        }
        match row.session {
            Some(id) if self.space.sessions.get(id).is_none() => {
                Err(Rejection::InvalidSession(id.to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Deletes the queries that were bound to a session.
    pub(super) fn delete_queries_of_session(&mut self, session: model::SessionId) {
        let ids: Vec<QueryId> = self.space.prepared_queries.of_session(session).collect();
        ids.into_iter().for_each(|id| _ = self.delete_query(id));
    }

    /// Deletes a query. Returns whether it existed.
    fn delete_query(&mut self, id: QueryId) -> bool {
        let Some(row) = self.space.prepared_queries.remove(id) else { return false };
        self.changed(Some(row), None);
        true
    }
}

fn failed(why: String) -> Rejection {
    Rejection::Other(format!("raft apply failed: {why}"))
}

fn unknown(id: QueryId) -> Rejection {
    Rejection::Other(format!("Cannot modify non-existent prepared query: '{id}'"))
}
