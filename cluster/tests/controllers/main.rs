//! The controllers and the scheduler against the real API server and datastore, with hollow nodes.
#![allow(clippy::unwrap_used)]
mod attachments;
mod autoscalers;
mod budgets;
mod certificates;
mod cluster_objects;
mod crashes;
mod cronjobs;
mod daemonsets;
mod device_allocation;
mod extenders;
mod flows;
mod garbage;
mod handover;
mod held_endpoints;
mod hints;
mod jobs;
mod limits;
mod mirrored;
mod node_failures;
mod plain;
#[path = "../../../apiserver/tests/api/pointer.rs"]
mod pointer;
mod quotas;
mod replication;
mod resource_claims;
mod rest;
mod scheduling;
mod standby;
mod statefulsets;
mod storage_migration;
mod tokens;
mod typed;
mod unreadable;
mod volume_binding;
mod volumes;
mod world;
