# Records are acknowledged as durable without a sync.
# in store/src/log
s/|| log\.sync_segment(&\*\*file))/|| { let _ = file; Ok::<(), WriteFailure>(()) })/
