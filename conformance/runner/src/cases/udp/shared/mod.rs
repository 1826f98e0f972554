//! Steps that the cases of several files use.

pub(crate) mod entries;
pub(crate) mod forgery;
pub(crate) mod keys;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod options;
pub(crate) mod own_data;
pub(crate) mod signals;
pub(crate) mod sync;
pub(crate) mod timing;
