//! The scenarios of the suite, on tokio and between the other two runtimes. The slow tests have the remaining pairs.

use netchan_smol::Smol;
use netchan_std::Std;
use netchan_tokio::Tokio;

netchan_suite::scenarios! {
    one_runtime {
        tokio_to_tokio: Tokio => Tokio,
    }
    two_runtimes {
        smol_to_std: Smol => Std,
        std_to_smol: Std => Smol,
    }
}
