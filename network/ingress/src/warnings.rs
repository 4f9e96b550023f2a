//! Reports each problem as an Event once, when it appears.

use crate::COMPONENT;
use crate::json::Parts;
use crate::translate::{Object, Problem};
use keelson_client::{Client, EventRecorder};
use std::collections::HashSet;

/// The problems that have been reported and still hold, by the uid of their object.
pub struct Warnings {
    recorder: EventRecorder,
    reported: HashSet<(Option<String>, Problem)>,
}

impl Warnings {
    /// Reports in the name of `node`.
    pub fn new(client: Client, node: &str) -> Warnings {
        Warnings {
            recorder: EventRecorder::new(client, COMPONENT, node),
            reported: HashSet::new(),
        }
    }

    /// Takes all current problems.
    pub fn update(&mut self, problems: &[(Object, Problem)]) {
        let before = std::mem::take(&mut self.reported);
        for (object, problem) in problems {
            let key = (object.metadata.uid.clone(), problem.clone());
            let is_known = before.contains(&key);
            if self.reported.insert(key) && !is_known {
                self.recorder
                    .event(&object.reference(), "Warning", problem.0, problem.1.clone());
            }
        }
    }
}
