//! DescribeProblems: reports problems with running nodes and with replica placement.
//!
//! Versions: 0
//! Behaviour: this node queries every reachable node. Each problem has a node, a kind, a count and
//! a message. Messages name no topic, since the client may not be allowed to see it.
//! Not done: a node that does not respond reports nothing.

use thalweg_wire::messages::describe_problems_response::ClusterProblem;
use thalweg_wire::messages::{DescribeProblemsRequest, DescribeProblemsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeProblems, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(_request: DescribeProblemsRequest, caller: Caller) -> DescribeProblemsResponse {
    let problems = caller.kafka.cluster.all_problems().await.into_iter();
    let problems = problems.map(|problem| ClusterProblem {
        node_id: problem.node,
        kind: Str::from(&*problem.kind),
        count: problem.count,
        message: Str::from(&*problem.message),
    });
    DescribeProblemsResponse {
        problems: problems.collect(),
        ..DescribeProblemsResponse::default()
    }
}
