//! An account that many tellers use at once without a lock, and that is never overdrawn: `cargo run --example account`.

use netchan::{Error, ErrorKind, Node, Offset, Sender, Start, Typed};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Entry {
    Deposit { cents: u64 },
    Withdrawal { cents: u64 },
    Fee { cents: u64 },
}

const FEE: u64 = 10;

/// Returns the balance, and the offset after the entries that it comes from.
async fn replay(node: &Node) -> Result<(u64, Offset), Error> {
    let mut entries =
        node.receiver("account").from(Start::Earliest).follow(false).json::<Entry>().open().await?;
    let (mut balance, mut next) = (0, Offset(0));
    while let Some(entry) = entries.recv().await? {
        match entry.value {
            Entry::Deposit { cents } => balance += cents,
            Entry::Withdrawal { cents } | Entry::Fee { cents } => balance -= cents,
        }
        next = entry.record.offset.plus(1);
    }
    Ok((balance, next))
}

/// Books a withdrawal together with its fee. Returns false if the balance is too low.
async fn withdraw(node: Node, account: Typed<Sender, Entry>, cents: u64) -> Result<bool, Error> {
    loop {
        let (balance, next) = replay(&node).await?;
        if balance < cents + FEE {
            return Ok(false);
        }
        match account.append([Entry::Withdrawal { cents }, Entry::Fee { cents: FEE }]).if_next(next).await {
            Ok(_) => return Ok(true),
            Err(error) if matches!(error.kind(), ErrorKind::Conflict { .. }) => {} // another teller was faster
            Err(error) => return Err(error),
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = tempfile::tempdir()?;
    let node = Node::builder().data_dir(data.path()).start().await?;
    let account = node.sender("account").json::<Entry>().open().await?;
    account.append([Entry::Deposit { cents: 1000 }]).await?;

    let tellers: Vec<_> =
        (0..8).map(|_| tokio::spawn(withdraw(node.clone(), account.clone(), 300))).collect();
    let mut paid = 0;
    for teller in tellers {
        paid += u32::from(teller.await??);
    }
    let (balance, _) = replay(&node).await?;
    println!("{paid} of 8 withdrawals were paid, and {balance} cents are left");
    assert_eq!((paid, balance), (3, 70));
    Ok(())
}

#[test]
fn account() {
    main().expect("account");
}
