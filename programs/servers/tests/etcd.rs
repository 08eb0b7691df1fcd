//! Three members of etcd keep each confirmed change across crashes, partitions and power cuts.

use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible, Workload};

struct Etcd(ureq::Agent, String);
impl Client<Set> for Etcd {
    fn open(host: &str) -> Fallible<Self> {
        Ok(Self(ureq::agent(), format!("http://{host}:2379/v3/kv/")))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let (method, request) = match operation {
            SetOperation::Add(key) => ("put", format!(r#"{{"key":"{key:08}"}}"#)),
            SetOperation::Remove(key) => ("deleterange", format!(r#"{{"key":"{key:08}"}}"#)),
            SetOperation::Read => ("range", r#"{"key":"AA==","range_end":"AA=="}"#.into()),
        };
        let body = self.0.post(self.1.clone() + method).send(request)?.body_mut().read_to_string()?;
        let keys =
            body.split(r#""key":""#).skip(1).map(|rest| rest[..8].parse()).collect::<Result<_, _>>()?;
        Ok(Answer::Done(if method == "range" { SetOutcome::Elements(keys) } else { SetOutcome::Changed }))
    }
}

#[test]
fn confirmed_changes_survive_faults() {
    samestep_test_support::require!(programs_servers::find("etcd"));
    samestep_sim::Check::new().seeds(8).run(|test| {
        test.node("etcd", 3, |node| async move {
            let flags = "--name=X --listen-peer-urls=http://0.0.0.0:2380 --listen-client-urls=http://0.0.0.0:2379 \
                --initial-advertise-peer-urls=http://X:2380 --advertise-client-urls=http://X:2379 \
                --initial-cluster=etcd-0=http://etcd-0:2380,etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380";
            let etcd = samestep_guest::Program::executable(programs_servers::find("etcd").unwrap());
            Ok(etcd.args(flags.replace('X', node.name()).split(' ')).run(node.providers()).await?)
        })
        .survives(1);
        Workload::new(Set::new()).on_servers::<Etcd>(test, "etcd");
        test.ext4_disks();
        test.chaos(samestep_sim::Chaos::datacenter().for_secs(10).without_first_start_crashes());
    });
}
