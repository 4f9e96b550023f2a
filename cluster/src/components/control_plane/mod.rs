//! The tasks that keep several control-plane nodes together: this node's member of the datastore, the changes of the
//! membership, and the elections of the components that run on one node at a time.

pub mod election;
pub mod manage;
pub mod member;
pub mod plan;
pub mod status;
pub mod tls;
pub mod withdraw;
