//! The simulated disks, with their configuration and faults.

pub use crate::disk::{
    CrashConfiguration, DamageExtent, DiskFault, DiskFaultRates, DiskImage, FaultBudget, StorageConfiguration,
};
pub use crate::providers::{SimFile, SimLock, SimStorageProvider};
