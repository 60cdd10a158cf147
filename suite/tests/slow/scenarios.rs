//! The scenarios of the suite, on the pairs of runtimes that the quick tests leave out.

use netchan_smol::Smol;
use netchan_std::Std;
use netchan_tokio::Tokio;

netchan_suite::scenarios! {
    one_runtime {
        smol_to_smol: Smol => Smol,
        std_to_std: Std => Std,
    }
    two_runtimes {
        tokio_to_smol: Tokio => Smol,
        tokio_to_std: Tokio => Std,
        smol_to_tokio: Smol => Tokio,
        std_to_tokio: Std => Tokio,
    }
}
