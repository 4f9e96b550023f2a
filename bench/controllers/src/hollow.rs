//! A kubelet that runs nothing: it reports each pending pod as ready.

use keelson_bench_apiserver::client::{Client, MERGE_PATCH, Method, Request, Target};
use keelson_bench_load::h2::Event;
use serde_json::Value;
use std::collections::VecDeque;
use std::io;

/// Status updates under way.
const OUTSTANDING: usize = 32;
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
const READY: &str = r#"{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}"#;

/// Serves the pods of the collection `pods` until the server goes away.
pub fn run(server: &Target, pods: &str) -> io::Result<()> {
    let mut client = Client::open(server)?;
    let pending = Request {
        accept: METADATA,
        ..Request::get(format!("{pods}?watch=1&fieldSelector=status.phase%3DPending"))
    };
    let mut watch = client.request(&pending);
    let (mut text, mut waiting, mut outstanding) = (Vec::new(), VecDeque::new(), 0_usize);
    loop {
        let mut watch_ended = false;
        client.step(|event| match event {
            Event::Data { stream, bytes, end } if stream == watch => {
                text.extend_from_slice(bytes);
                watch_ended |= end;
            }
            Event::End { stream } | Event::Reset { stream } if stream == watch => watch_ended = true,
            Event::Data { end: true, .. } | Event::End { .. } | Event::Reset { .. } => {
                outstanding = outstanding.saturating_sub(1);
            }
            _ => {}
        })?;
        let whole = text.iter().rposition(|b| *b == b'\n').map_or(0, |at| at + 1);
        for event in serde_json::Deserializer::from_slice(text.drain(..whole).as_slice()).into_iter::<Value>() {
            let event = event?;
            if let (Some("ADDED"), Some(name)) = (event["type"].as_str(), event["object"]["metadata"]["name"].as_str())
            {
                waiting.push_back(format!("{pods}/{name}/status"));
            }
        }
        if watch_ended {
            text.clear();
            watch = client.request(&pending);
        }
        while outstanding < OUTSTANDING
            && let Some(path) = waiting.pop_front()
        {
            outstanding += 1;
            client.request(&Request {
                method: Method::Patch,
                path,
                accept: METADATA,
                content_type: MERGE_PATCH,
                body: READY.into(),
            });
        }
    }
}
