//! The settings of the horizontal pod autoscaler.
//!
//! Source: k8s.io/kubernetes `cmd/kube-controller-manager/app/options/hpacontroller.go`.

use keelson_controllers::AutoscalerOptions;

use super::effective::Reader;
use super::error::ConfigError;
use super::given::{Given, Source};
use super::table::AUTOSCALER;

const SYNC_PERIOD: &str = "horizontal-pod-autoscaler-sync-period";
const TOLERANCE: &str = "horizontal-pod-autoscaler-tolerance";
const WORKERS: &str = "concurrent-horizontal-pod-autoscaler-syncs";

/// Reads them for a command that has no table of settings. `flag` gives the text of a flag that is set.
///
/// # Errors
/// A value is malformed or out of range.
pub(crate) fn from_flags(flag: impl Fn(&str) -> Option<String>) -> Result<AutoscalerOptions, ConfigError> {
    let mut given = Given::default();
    for setting in AUTOSCALER.settings {
        if let Some(text) = flag(setting.name) {
            given.set(setting, &text, Source::Flag)?;
        }
    }
    read(&given)
}

pub(super) fn read(given: &Given) -> Result<AutoscalerOptions, ConfigError> {
    let read = Reader(given);
    let wrong = |name: &str, expected: &str| {
        let problem = format!("--{name}: {:?} is not {expected}", read.text(name));
        ConfigError::contradiction(problem, format!("give {expected}"))
    };
    let sync_period = Some(read.duration(SYNC_PERIOD)).filter(|period| !period.is_zero());
    let tolerance = read.text(TOLERANCE).parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share));
    let tolerance = tolerance.ok_or_else(|| wrong(TOLERANCE, "a number from 0 to 1"))?;
    let workers = usize::try_from(read.unsigned(WORKERS)).ok().filter(|workers| *workers > 0);
    Ok(AutoscalerOptions {
        sync_period: sync_period.ok_or_else(|| wrong(SYNC_PERIOD, "a duration above zero"))?,
        downscale_stabilization: read.duration("horizontal-pod-autoscaler-downscale-stabilization"),
        tolerance_millionths: (tolerance * 1e6).round() as u32,
        cpu_initialization_period: read.duration("horizontal-pod-autoscaler-cpu-initialization-period"),
        initial_readiness_delay: read.duration("horizontal-pod-autoscaler-initial-readiness-delay"),
        workers: workers.ok_or_else(|| wrong(WORKERS, "a number from 1"))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, text: &str) -> Result<AutoscalerOptions, ConfigError> {
        from_flags(|flag| (flag == name).then(|| text.to_owned()))
    }

    #[test]
    fn the_defaults_are_the_controllers_and_each_flag_changes_them() {
        assert_eq!(from_flags(|_| None).unwrap(), AutoscalerOptions::default());
        assert_eq!(with(TOLERANCE, "0.07").unwrap().tolerance_millionths, 70_000);
        for setting in AUTOSCALER.settings.iter().filter(|setting| setting.name != TOLERANCE) {
            let text = if setting.name == WORKERS { "7" } else { "7s" };
            assert_ne!(with(setting.name, text).unwrap(), AutoscalerOptions::default(), "{}", setting.name);
        }
    }

    #[test]
    fn values_that_would_stop_or_spin_the_controller_are_refused() {
        for (name, text) in
            [(SYNC_PERIOD, "0s"), (SYNC_PERIOD, "x"), (WORKERS, "0"), (TOLERANCE, "10"), (TOLERANCE, "NaN")]
        {
            let error = with(name, text).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }
}
