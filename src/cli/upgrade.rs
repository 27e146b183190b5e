//! `keelson upgrade check` and `keelson upgrade finish`: the format level of a running cluster.
//!
//! Exit codes: 0 nothing stands in the way, 1 something does or the cluster cannot be asked, 2 wrong usage.

use std::process::ExitCode;

use keelson_ctl::{Client, UpgradeStep};
use keelson_proto::keelsonpb::UpgradeResponse;

use super::doctor::{CLIENT, split, wait_for};
use super::{command, report};
use crate::config::Flavor;
use crate::version::KEELSON_VERSION;

pub(super) fn check(arguments: &[String], flavor: Flavor) -> ExitCode {
    run("check", UpgradeStep::Check, arguments, flavor)
}

pub(super) fn finish(arguments: &[String], flavor: Flavor) -> ExitCode {
    run("finish", UpgradeStep::Finish, arguments, flavor)
}

fn run(name: &str, step: UpgradeStep, arguments: &[String], flavor: Flavor) -> ExitCode {
    let own = match split(arguments, &CLIENT, &[]) {
        Ok(own) => own,
        Err(problem) => return report::usage(&problem, &format!("see keelson upgrade {name} --help"), 2),
    };
    if own.help {
        return report::print(&command::help(&["upgrade", name]));
    }
    let settings = match own.resolve(flavor) {
        Ok(resolved) => own.settings(&resolved.config),
        Err(code) => return code,
    };
    match wait_for(async { Client::open(&settings).await?.upgrade(step).await }) {
        Ok(Some(survey)) => {
            let printed = report::print(&text(&survey));
            survey.obstacles.iter().for_each(|obstacle| report::fault(&obstacle.problem, &obstacle.remedy));
            if survey.obstacles.is_empty() { printed } else { ExitCode::FAILURE }
        }
        Ok(None) => report::usage(
            "the server names no format level: it is Keelson 0.1.0, which speaks level 1, or an etcd",
            &format!("restart the members one by one with Keelson {KEELSON_VERSION}, then run this again"),
            1,
        ),
        Err(failure) => {
            eprint!("{}", failure.text());
            ExitCode::FAILURE
        }
    }
}

fn text(survey: &UpgradeResponse) -> String {
    let UpgradeResponse { level, target_level, members, obstacles, raised } = survey;
    let width = members.iter().map(|member| member.name.chars().count()).fold("NAME".len(), usize::max);
    let mut text = format!("{:16}  {:width$}  LEVEL  RELEASE\n", "MEMBER", "NAME");
    for member in members {
        let (level, release) = match member.level {
            0 => ("?".to_owned(), "no response"),
            level => (level.to_string(), member.release.as_str()),
        };
        text += &format!("{:<16x}  {:width$}  {level:5}  {release}\n", member.id, member.name);
    }
    let verdict = if *raised {
        " now; releases of a lower level no longer start on its data".to_owned()
    } else if level >= target_level {
        "; there is nothing to finish".to_owned()
    } else if obstacles.is_empty() {
        format!(
            "; `keelson upgrade finish` raises it to {target_level}, which ends the way back: save a snapshot first"
        )
    } else {
        format!(" and cannot be raised to {target_level} yet")
    };
    format!("{text}\nthe cluster is at format level {level}{verdict}\n")
}
