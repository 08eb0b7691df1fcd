//! The payment service and PostgreSQL, on machines that crash and a network that fails.

mod customer;

use samestep_guest::Program;
use samestep_provider_traits::StorageProvider;
use samestep_sim::{Chaos, Check, DiskImage};

#[test]
fn no_order_is_charged_twice() {
    let postgres = samestep_test_support::require!(programs_servers::find("postgres"));
    let initdb = postgres.with_file_name("initdb");
    let image = DiskImage::prepare_cached(&initdb.display().to_string(), move |node| {
        let initdb = Program::executable(&initdb).args(["-D", "data", "-U", "shop", "--wal-segsize=1"]);
        async move { Ok(initdb.env("TZ", "UTC").run(node.providers()).await?) }
    });
    Check::new().seeds(32).stop_at_first_failure().run(|test| {
        let postgres = postgres.clone();
        let database = test.node("db", 1, move |node| {
            let postgres = Program::executable(&postgres).copy("tests/pg_hba.conf", "hba");
            let postgres = postgres.args(["-D", "data", "-h", "*", "-k", "", "-B", "256", "--hba_file=/hba"]);
            async move {
                // A crash can leave an empty lock file, with which PostgreSQL refuses to start.
                let _ = node.storage().remove("data/postmaster.pid".as_ref()).await;
                Ok(postgres.run(node.providers()).await?)
            }
        });
        database.disk(&image);
        test.node("payments", 1, |node| async move {
            let payments = Program::executable(env!("CARGO_BIN_EXE_payments"));
            Ok(payments.env("DATABASE_URL", "postgres://shop@db/postgres").run(node.providers()).await?)
        });
        test.client("customer", |node| samestep_guest::run(node.providers(), customer::main));
        test.ext4_disks();
        test.chaos(Chaos::datacenter().for_secs(8));
    });
}
