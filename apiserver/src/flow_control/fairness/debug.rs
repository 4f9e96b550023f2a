//! The pages under `/debug/api_priority_and_fairness/`, with kube-apiserver's columns.

use super::config::Config;
use super::level::{Detail, State};
use super::queues::ESTIMATED_SECONDS;
use keelson_api_common::RequestInfo;
use std::time::Instant;

const LEVEL_COLUMNS: &str = "PriorityLevelName ActiveQueues IsIdle IsQuiescing WaitingRequests ExecutingRequests \
    DispatchedRequests RejectedRequests TimedoutRequests CancelledRequests";
const QUEUE_COLUMNS: &str = "PriorityLevelName Index PendingRequests ExecutingRequests SeatsInUse NextDispatchR \
    InitialSeatsSum MaxSeatsSum TotalWorkSum";
/// `FlowDistingsher` is upstream's spelling.
const REQUEST_COLUMNS: &str = "PriorityLevelName FlowSchemaName QueueIndex RequestIndexInQueue FlowDistingsher \
    ArriveTime InitialSeats FinalSeats AdditionalLatency StartTime";
const DETAIL_COLUMNS: &str = " UserName Verb APIPath Namespace Name APIVersion Resource SubResource";
/// Longer cells do not widen their column.
const COLUMN_WIDTH_MAX: usize = 80;

type Rows = Vec<Vec<String>>;

macro_rules! row {
    ($($cell:expr),* $(,)?) => { vec![$($cell.to_string()),*] };
}

fn level_rows(name: &str, State { set, totals, .. }: &State) -> Rows {
    let running = set.requests.values().filter(|r| r.started.is_some()).count();
    let waiting = set.requests.len() - running;
    vec![row![
        name,
        set.queues.len(),
        set.requests.is_empty(),
        false,
        waiting,
        running,
        totals.dispatched,
        totals.rejected,
        totals.timed_out,
        totals.cancelled
    ]]
}

fn queue_rows(name: &str, State { set, .. }: &State) -> Rows {
    let rows = set.queues.iter().map(|(index, queue)| {
        let running = set
            .requests
            .values()
            .filter(|r| r.queue == Some(*index) && r.started.is_some());
        let in_use: usize = running.clone().map(|r| r.seats).sum();
        let wanted: usize = queue
            .waiting
            .iter()
            .filter_map(|id| Some(set.requests.get(id)?.seats))
            .sum();
        let [charge, work] = [queue.charge, wanted as f64 * ESTIMATED_SECONDS].map(|work| format!("{work:.8}ss"));
        row![
            name,
            index,
            queue.waiting.len(),
            running.count(),
            in_use,
            charge,
            wanted,
            wanted,
            work
        ]
    });
    rows.collect()
}

fn request_rows(name: &str, State { set, .. }: &State) -> Rows {
    let time = |at: Option<Instant>| {
        let at = at.and_then(|at| jiff::Timestamp::now().checked_sub(at.elapsed()).ok());
        at.map_or_else(|| "0001-01-01T00:00:00Z".to_owned(), |at| at.to_string())
    };
    let rows = set.requests.iter().map(|(id, request)| {
        let Detail { schema, user, info, .. } = &request.detail;
        let place = request
            .queue
            .and_then(|index| set.queues.get(&index)?.waiting.binary_search(id).ok());
        let [queue, place] = [request.queue, place].map(|index| index.map_or(-1, |index| index as i64));
        row![
            name,
            schema.name,
            queue,
            place,
            schema.distinguisher(user, info),
            time(Some(request.arrived)),
            request.seats,
            0,
            "0s",
            time(request.started),
            user,
            info.verb,
            info.path,
            info.namespace,
            info.name,
            info.version,
            info.resource,
            info.subresource
        ]
    });
    rows.collect()
}

/// Returns the page at the request's path, if there is one.
pub fn page(config: &Config, info: &RequestInfo) -> Option<String> {
    let details = if info.query.text("includeRequestDetails").is_empty() {
        ""
    } else {
        DETAIL_COLUMNS
    };
    let (columns, rows_of): (String, fn(&str, &State) -> Rows) =
        match info.path.strip_prefix("/debug/api_priority_and_fairness/")? {
            "dump_priority_levels" => (LEVEL_COLUMNS.into(), level_rows),
            "dump_queues" => (QUEUE_COLUMNS.into(), queue_rows),
            "dump_requests" => ([REQUEST_COLUMNS, details].concat(), request_rows),
            _ => return None,
        };
    let mut rows: Rows = vec![columns.split(' ').map(str::to_owned).collect()];
    rows.extend(
        config
            .levels
            .iter()
            .flat_map(|(name, level)| rows_of(name, &level.state.lock())),
    );
    let widest = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(String::len)
            .fold(0, usize::max)
    };
    let widths: Vec<_> = (0..columns.split(' ').count())
        .map(|column| widest(column).min(COLUMN_WIDTH_MAX) + 1)
        .collect();
    let mut text = String::new();
    for row in &rows {
        let cells = row.iter().map(|cell| format!("{},", cell.escape_debug()));
        let line: String = cells
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:width$} "))
            .collect();
        text.push_str(line.trim_end().strip_suffix(',').unwrap_or(&line));
        text.push('\n');
    }
    Some(text)
}
