# A push stores no note with the records after a gap or a new epoch, so its next run resumes in the wrong place.
# in node/src/api/lane
s/publisher\.queue()\.append(batch, None, Some(note))\.await\.map(drop)/let note = batch.is_empty().then_some(note); publisher.queue().append(batch, None, note).await.map(drop)/
