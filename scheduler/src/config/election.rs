//! `leaderElection` of the configuration file.
use crate::Error;
use keelson_client::leader::LeaderElection;
use keelson_machinery::status::FieldError;
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Election {
    leader_elect: Option<bool>,
    lease_duration: Option<String>,
    renew_deadline: Option<String>,
    retry_period: Option<String>,
    resource_lock: Option<String>,
    resource_name: Option<String>,
    resource_namespace: Option<String>,
}

/// `15s`, `1m30s`.
fn duration(text: &str) -> Option<Duration> {
    keelson_stdx::duration::parse(text).ok().filter(|d| !d.is_zero())
}

impl Election {
    pub fn check(&self, errors: &mut Vec<FieldError>) {
        if let Some(lock) = self.resource_lock.as_ref().filter(|l| *l != "leases") {
            let why = "resourceLock value must be \"leases\"";
            errors.push(FieldError::invalid("leaderElection.resourceLock", &json!(lock), why));
        }
        for (name, value) in [
            ("leaseDuration", &self.lease_duration),
            ("renewDeadline", &self.renew_deadline),
            ("retryPeriod", &self.retry_period),
        ] {
            if let Some(text) = value.as_ref().filter(|t| duration(t).is_none()) {
                let at = format!("leaderElection.{name}");
                errors.push(FieldError::invalid(at, &json!(text), "must be greater than zero"));
            }
        }
    }

    /// The election that both the options and the file want. An option that is not the default one is worth more than
    /// the file, as upstream's flags are.
    pub fn apply(&self, options: Option<LeaderElection>) -> Result<Option<LeaderElection>, Error> {
        let Some(mut e) = options.filter(|_| self.leader_elect != Some(false)) else {
            return Ok(None);
        };
        let time = |value: &mut Duration, default_s: u64, file: &Option<String>| {
            if *value == Duration::from_secs(default_s)
                && let Some(d) = file.as_deref().and_then(duration)
            {
                *value = d;
            }
        };
        time(&mut e.lease_duration, 15, &self.lease_duration);
        time(&mut e.renew_deadline, 10, &self.renew_deadline);
        time(&mut e.retry_period, 2, &self.retry_period);
        let text = |value: &mut String, default: &str, file: &Option<String>| {
            if value == default
                && let Some(t) = file.as_ref().filter(|t| !t.is_empty())
            {
                value.clone_from(t);
            }
        };
        text(&mut e.name, "kube-scheduler", &self.resource_name);
        text(&mut e.namespace, "kube-system", &self.resource_namespace);
        // Upstream: leaderelection.NewLeaderElector.
        if e.lease_duration <= e.renew_deadline {
            return Err(Error::Config("leaseDuration must be greater than renewDeadline".into()));
        }
        if e.renew_deadline <= e.retry_period.mul_f64(1.2) {
            return Err(Error::Config(
                "renewDeadline must be greater than retryPeriod*JitterFactor".into(),
            ));
        }
        Ok(Some(e))
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn by_default() -> LeaderElection {
        LeaderElection::new("kube-system", "kube-scheduler", "me")
    }

    #[test]
    fn the_file_fills_in_what_no_option_says() {
        let file: Election = serde_json::from_value(json!({"leaseDuration": "1m0s", "renewDeadline": "40s",
            "resourceName": "second", "resourceNamespace": "other"}))
        .unwrap();
        let mut options = by_default();
        options.namespace = "mine".into();
        let e = file.apply(Some(options)).unwrap().unwrap();
        let times = (
            e.lease_duration.as_secs(),
            e.renew_deadline.as_secs(),
            e.retry_period.as_secs(),
        );
        assert_eq!(times, (60, 40, 2));
        assert_eq!((e.name.as_str(), e.namespace.as_str()), ("second", "mine"));
        assert!(file.apply(None).unwrap().is_none());
        let short: Election = serde_json::from_value(json!({"leaseDuration": "5s"})).unwrap();
        assert!(
            short
                .apply(Some(by_default()))
                .unwrap_err()
                .to_string()
                .contains("leaseDuration")
        );
    }
}
