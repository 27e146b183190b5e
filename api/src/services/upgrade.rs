//! The service behind `keelson upgrade check` and `keelson upgrade finish`.
//!
//! # Invariants
//! - The level is raised only after every member, learners included, has named a level at least as high.
//! - Members are asked during the call: a stored answer would outlive a rollback to a release that cannot withdraw it.
//! - A member that is added or rolled back between question and raise applies no command or snapshot of the new level.

use bytes::Bytes;
use futures::future::join_all;
use keelson_mvcc::{AlarmKind, Annotation, Command, FormatLevel};
use keelson_proto::keelsonpb::{
    MemberLevel, Obstacle, UpgradeRequest, UpgradeResponse, upgrade_server::Upgrade,
};
use keelson_raftstore::CallError;
use prost::Message;
use tonic::{Request, Response, Status};

use crate::{
    call::{Call, OnLearner},
    members,
    state::{AppState, UNKNOWN_KIND},
};

/// The peer call for a member's level. The response is a [`MemberLevel`].
pub(crate) const KIND_FORMAT_LEVEL: u8 = 5;

/// This member's response to [`KIND_FORMAT_LEVEL`].
pub(crate) fn handle_format_level() -> Bytes {
    speaks(FormatLevel::NEWEST, env!("CARGO_PKG_VERSION")).encode_to_vec().into()
}

fn speaks(level: FormatLevel, release: &str) -> MemberLevel {
    MemberLevel { level: level.number().into(), release: release.to_owned(), ..MemberLevel::default() }
}

pub(super) struct UpgradeService(pub(super) AppState);

#[tonic::async_trait]
impl Upgrade for UpgradeService {
    async fn check(&self, request: Request<UpgradeRequest>) -> Result<Response<UpgradeResponse>, Status> {
        let call = self.0.admit(&request, OnLearner::Refused)?;
        self.0.check_user(&call).await?;
        Ok(Response::new(self.survey(&call).await?))
    }

    async fn finish(&self, request: Request<UpgradeRequest>) -> Result<Response<UpgradeResponse>, Status> {
        let state = &self.0;
        let call = state.admit(&request, OnLearner::Refused)?;
        state.check_admin(&call).await?;
        let mut survey = self.survey(&call).await?;
        if !survey.obstacles.is_empty() {
            return Ok(Response::new(survey));
        }
        let target = FormatLevel::NEWEST;
        if survey.level < survey.target_level {
            state.propose_once(target.raise(), &call).await?;
            tracing::info!(from = survey.level, to = %target, "raised the cluster's format level");
            (survey.level, survey.raised) = (survey.target_level, true);
        }
        // Release 0.1.0 takes the raise for an ordinary fact. This command stops it now, not at some later write; it is proposed
        // by every call, since an earlier one may have ended between the two.
        let fence =
            Command::Annotated { annotation: Annotation::default(), command: Box::new(target.raise()) };
        state.propose_once(fence, &call).await?;
        Ok(Response::new(survey))
    }
}

impl UpgradeService {
    async fn survey(&self, call: &Call) -> Result<UpgradeResponse, Status> {
        let state = &self.0;
        state.linearize(call).await?;
        let questions = members::list(state).into_iter().map(|member| async move {
            // Half of the client's time, so that it still learns which member was silent.
            let response = state.consensus.call(member.id, KIND_FORMAT_LEVEL, Bytes::new(), call.timeout / 2);
            MemberLevel { id: member.id, name: member.name, ..member_level(response.await) }
        });
        let members = join_all(questions).await;
        let (view, target) = (state.view(), FormatLevel::NEWEST);
        let is_finished = view.level() >= target;
        // Afterwards a silent member holds nothing up, but one that is too old must still be reported.
        let relevant = members.iter().filter(|member| !is_finished || member.level > 0);
        let mut obstacles: Vec<_> = relevant.filter_map(|member| obstacle(member, target)).collect();
        if !is_finished {
            let corrupt = view.alarms().into_iter().filter(|alarm| alarm.kind == AlarmKind::Corrupt);
            obstacles.extend(corrupt.map(|alarm| Obstacle {
                problem: format!("the CORRUPT alarm is raised for member {:x}", alarm.member),
                remedy: "keep the way back until the cause is known; replace the member, then: keelson ctl alarm disarm"
                    .to_owned(),
            }));
        }
        let (level, target_level) = (view.level().number().into(), target.number().into());
        Ok(UpgradeResponse { level, target_level, members, obstacles, raised: false })
    }
}

fn member_level(response: Result<Bytes, CallError>) -> MemberLevel {
    match response {
        Ok(bytes) => MemberLevel::decode(bytes).unwrap_or_default(),
        Err(CallError::Refused(reason)) if reason.starts_with(UNKNOWN_KIND) => {
            speaks(FormatLevel::FIRST, FormatLevel::FIRST.release())
        }
        Err(_) => MemberLevel::default(),
    }
}

fn obstacle(member: &MemberLevel, target: FormatLevel) -> Option<Obstacle> {
    let id = member.id;
    let name = if member.name.is_empty() { "unstarted" } else { &member.name };
    match member.level {
        0 => Some(Obstacle {
            problem: format!("member {id:x} ({name}) does not respond"),
            remedy: format!("start it, or remove it: keelson ctl member remove {id:x}"),
        }),
        level if level < u32::from(target.number()) => Some(Obstacle {
            problem: format!("member {id:x} ({name}) speaks only format level {level}"),
            remedy: format!("restart it with Keelson {} or later", target.release()),
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_member_that_names_the_target_level_is_no_obstacle() {
        let problem =
            |response| obstacle(&member_level(response), FormatLevel::NEWEST).map(|found| found.problem);
        assert_eq!(problem(Ok(handle_format_level())), None);
        let first_release = CallError::Refused("unknown kind of request: 5".to_owned());
        assert_eq!(problem(Err(first_release)).unwrap(), "member 0 (unstarted) speaks only format level 1");
        for silence in [Err(CallError::Timeout), Ok(Bytes::new()), Ok(Bytes::from_static(&[0xff]))] {
            assert_eq!(problem(silence).unwrap(), "member 0 (unstarted) does not respond");
        }
    }
}
