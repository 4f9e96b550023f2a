//! The next step for one volume on one node.
use std::time::Duration;

/// The state of a VolumeAttachment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Attachment {
    #[default]
    Absent,
    Attaching,
    Attached,
    Detaching,
}

/// What is known about a volume on a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    /// For how long no pod on the node has needed the volume; `None` while one does.
    pub unwanted_for: Option<Duration>,
    pub attachment: Attachment,
    /// The node's `volumesAttached` lists it, which lets the kubelet mount it.
    pub reported: bool,
    /// The node's `volumesInUse` lists it.
    pub mounted: bool,
    pub node_ready: bool,
    /// An administrator has declared the node shut down (KEP-2268).
    pub out_of_service: bool,
    /// It allows one node only, and another node has it.
    pub held_elsewhere: bool,
}

/// What to do about a volume on a node.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// Until the next event, or at most this long.
    Wait(Option<Duration>),
    Attach,
    /// Tells the pods that another node has the volume.
    Refuse,
    /// Adds the volume to the node's status, or removes it.
    Report(bool),
    /// Removes the volume from the node's status, then deletes the attachment.
    Detach,
}

/// A mounted volume is detached only from a node that is out of service, or not ready after `force_after`.
pub fn step(facts: Facts, force_after: Option<Duration>) -> Step {
    use Attachment::{Absent, Attached, Attaching, Detaching};
    match (facts.unwanted_for, facts.attachment) {
        (_, Absent | Detaching) | (None, Attaching) if facts.reported => Step::Report(false),
        (None, Absent) if facts.held_elsewhere => Step::Refuse,
        (None, Absent) => Step::Attach,
        (None, Attached) if !facts.reported => Step::Report(true),
        (None, _) | (Some(_), Absent | Detaching) => Step::Wait(None),
        (Some(_), _) if !facts.mounted || facts.out_of_service => Step::Detach,
        (Some(waited), _) => match force_after.filter(|_| !facts.node_ready) {
            Some(limit) if waited >= limit => Step::Detach,
            limit => Step::Wait(limit.map(|limit| limit.saturating_sub(waited))),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::Attachment::*;
    use super::Step::*;
    use super::*;

    #[test]
    fn steps() {
        let minutes = |n: u64| Some(Duration::from_secs(n * 60));
        for (unwanted_for, attachment, flags, expected) in [
            (None, Absent, "", Attach),
            (None, Absent, "elsewhere", Refuse),
            (None, Absent, "reported", Report(false)),
            (None, Attaching, "", Wait(None)),
            (None, Attached, "", Report(true)),
            (None, Attached, "reported down tainted", Wait(None)),
            (None, Detaching, "reported", Report(false)),
            (None, Detaching, "", Wait(None)),
            (minutes(0), Attaching, "", Detach),
            (minutes(0), Attached, "reported", Detach),
            (minutes(0), Attached, "", Detach),
            (minutes(0), Detaching, "", Wait(None)),
            (minutes(0), Absent, "reported", Report(false)),
            (minutes(9), Attached, "mounted", Wait(None)),
            (minutes(2), Attached, "mounted down", Wait(minutes(4))),
            (minutes(6), Attached, "mounted down", Detach),
            (minutes(9), Attached, "mounted down never-force", Wait(None)),
            (minutes(0), Attached, "mounted tainted never-force", Detach),
        ] {
            let facts = Facts {
                unwanted_for,
                attachment,
                reported: flags.contains("reported"),
                mounted: flags.contains("mounted"),
                node_ready: !flags.contains("down"),
                out_of_service: flags.contains("tainted"),
                held_elsewhere: flags.contains("elsewhere"),
            };
            let force_after = minutes(6).filter(|_| !flags.contains("never-force"));
            assert_eq!(step(facts, force_after), expected, "{facts:?}");
        }
    }
}
