//! The table of controllers. The manager, `--controllers`, the `--concurrent-*` flags, their help and the table in
//! `docs/reference/controllers.md` all come from it.
mod rows;
#[cfg(test)]
mod tests;

pub use rows::CONTROLLERS;

use crate::Options;
use crate::common::Context;
use futures::future::BoxFuture;
use keelson_upstream::Gate;

/// Runs a controller until the future is dropped.
pub(crate) type Run = fn(Context) -> BoxFuture<'static, ()>;

/// A setting without which a controller does not run.
#[derive(Clone, Copy)]
pub(crate) struct Need {
    /// The flag that sets it.
    pub flag: &'static str,
    pub is_met: fn(&Options) -> bool,
}

/// One controller of kube-controller-manager.
#[derive(Clone, Copy)]
pub struct Controller {
    /// Its name in `--controllers`, logs and metrics.
    pub name: &'static str,
    /// An older name that `--controllers` also takes.
    pub old_name: Option<&'static str>,
    /// The ServiceAccount in `kube-system` that it acts as, or [`crate::MANAGER`].
    pub account: &'static str,
    /// How many objects it reconciles at once by default.
    pub workers: usize,
    /// The flag that sets the number of workers, without its dashes.
    pub workers_flag: Option<&'static str>,
    /// Whether `*` includes it.
    pub on_by_default: bool,
    pub(crate) need: Option<Need>,
    /// The feature gate without which it does not run.
    pub(crate) gate: Option<Gate>,
    /// It starts with the first object of any of these resources; at once if there are none.
    pub(crate) triggers: &'static [&'static str],
    /// The controller, or why Keelson has none of this name.
    pub(crate) run: Result<Run, &'static str>,
}

/// A controller that is on, has five workers and acts as the account of its own name.
const fn row(name: &'static str, run: Result<Run, &'static str>) -> Controller {
    Controller {
        name,
        old_name: None,
        account: name,
        workers: 5,
        workers_flag: None,
        on_by_default: true,
        need: None,
        gate: None,
        triggers: &[],
        run,
    }
}

impl Controller {
    /// Whether `name` is its name or its old name.
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || self.old_name == Some(name)
    }

    /// False for a name that is only known so that upstream's command lines are accepted.
    pub fn exists(&self) -> bool {
        self.run.is_ok()
    }

    const fn old(mut self, name: &'static str) -> Self {
        self.old_name = Some(name);
        self
    }

    const fn account(mut self, account: &'static str) -> Self {
        self.account = account;
        self
    }

    const fn workers(mut self, workers: usize) -> Self {
        self.workers = workers;
        self
    }

    const fn flag(mut self, flag: &'static str) -> Self {
        self.workers_flag = Some(flag);
        self
    }

    const fn behind(mut self, gate: Gate) -> Self {
        self.gate = Some(gate);
        self
    }

    const fn off(mut self) -> Self {
        self.on_by_default = false;
        self
    }

    const fn needs(mut self, flag: &'static str, is_met: fn(&Options) -> bool) -> Self {
        self.need = Some(Need { flag, is_met });
        self
    }

    /// Each is `[group/]version/resource[?field selector]`. Only for a controller that has nothing to do, not even
    /// cleaning up, while no such object exists.
    const fn starts_with(mut self, resources: &'static [&'static str]) -> Self {
        self.triggers = resources;
        self
    }
}
