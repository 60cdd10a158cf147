use super::*;

/// Returns at most `.1` bytes per read.
struct Slowly<'a>(&'a [u8], usize);

impl Read for Slowly<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.len().min(self.1).min(into.len());
        into[..count].copy_from_slice(&self.0[..count]);
        self.0 = &self.0[count..];
        Ok(count)
    }
}

fn split(input: &[u8], split: &Split, limit: usize, step: usize) -> (Vec<(Vec<u8>, bool)>, Option<String>) {
    let mut pieces = Vec::new();
    let mut covered = Vec::new();
    for chunk in Splitter::new(Slowly(input, step), split.clone(), limit) {
        match chunk {
            Ok(Found::Excess(_)) => {}
            Ok(Found::Records(chunk)) => {
                covered.extend_from_slice(chunk.bytes());
                assert_eq!(chunk.count() as usize, chunk.pieces().count());
                pieces.extend(chunk.pieces().map(|piece| (piece.payload.to_vec(), piece.unterminated)));
            }
            Err(error) => return (pieces, Some(error.to_string())),
        }
    }
    assert_eq!(covered, input, "every byte is covered once");
    (pieces, None)
}

fn records(found: Option<Result<Found, InputError>>) -> Chunk {
    match found {
        Some(Ok(Found::Records(chunk))) => chunk,
        other => panic!("{other:?}"),
    }
}

fn at(delimiter: &[u8]) -> Split {
    Split::At(delimiter.to_vec())
}

#[test]
fn lines_are_kept_together_up_to_the_next_first_one() {
    let stacks = Split::Before(Regex::new("^[0-9]").unwrap().into());
    let found = |input: &str, step| {
        let (pieces, error) = split(input.as_bytes(), &stacks, 100, step);
        let show = |(payload, unterminated): (Vec<u8>, bool)| {
            String::from_utf8(payload).unwrap().replace('\n', "|") + if unterminated { "?" } else { "" }
        };
        let pieces: Vec<String> = pieces.into_iter().map(show).collect();
        pieces.join(" ") + &error.unwrap_or_default()
    };
    for step in [1, 2, 3, 1000] {
        for (input, expected) in [
            ("", ""),
            ("1\n", "1"),
            ("a\nb\n1\n", "a|b 1"),
            ("1\na\n\nb\n2\n3\nc\n", "1|a||b 2 3|c"),
            ("1\na\nb", "1|a|b?"),
            ("1\na\n2", "1|a 2?"),
        ] {
            assert_eq!(found(input, step), expected, "{input:?} {step}");
        }
        let long = "x".repeat(101);
        assert!(found(&format!("1\na\n2{long}\n3\n"), step).starts_with("1|aline 3: it has"));
    }
    let lines = "no first line\n".repeat(100_000);
    let (pieces, _) = split(lines.as_bytes(), &stacks, 16 << 20, 1 << 20);
    assert_eq!(pieces.len(), 2, "a record of 1 MiB, and the rest");
}

#[test]
fn delimiters_split_records_whatever_the_sizes_of_reads() {
    let mut random = 7u64;
    for round in 0..2_000 {
        let mut next = |below: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        let input: Vec<u8> = (0..next(40)).map(|_| b"ab\n\0"[next(4) as usize]).collect();
        let delimiter: &[u8] = [&b"\n"[..], b"\0", b"ab", b"aa", b"a\na"][next(5) as usize];
        let step = 1 + next(7) as usize;

        let mut expected = Vec::new();
        let (mut rest, mut from) = (&input[..], 0);
        while let Some(at) = memchr::memmem::find(&rest[from..], delimiter) {
            expected.push((rest[from..from + at].to_vec(), false));
            from += at + delimiter.len();
        }
        rest = &rest[from..];
        if !rest.is_empty() {
            expected.push((rest.to_vec(), true));
        }
        let found = split(&input, &at(delimiter), 1000, step);
        assert_eq!(found, (expected, None), "round {round}: {input:?} by {delimiter:?}, {step} a read");
    }
}

#[test]
fn a_record_may_be_exactly_as_long_as_the_limit() {
    for step in [1, 3, 1000] {
        for delimiter in [&b"\n"[..], b"--"] {
            let input = [b"123", delimiter, b"12345678", delimiter, b"12345678"].concat();
            let (pieces, error) = split(&input, &at(delimiter), 8, step);
            assert_eq!((pieces.len(), error), (3, None));
        }
    }
}

#[test]
fn a_record_over_the_limit_is_reported_with_its_size_after_those_before_it() {
    for step in [1, 4, 1000] {
        for delimiter in [&b"\n"[..], b"--"] {
            for (tail, size) in [(&b"123456789"[..], 9), (&[b'x'; 300], 300)] {
                for ending in [&b""[..], delimiter, &[delimiter, b"more"].concat()] {
                    let input = [b"a", delimiter, delimiter, tail, ending].concat();
                    let (pieces, error) = split(&input, &at(delimiter), 8, step);
                    assert_eq!(pieces, [(b"a".to_vec(), false), (Vec::new(), false)]);
                    let word = at(delimiter).word();
                    assert_eq!(
                        error.unwrap(),
                        format!("{word} 3: it has {size} bytes; 8 is the most a record can have")
                    );
                }
            }
        }
    }
}

#[test]
fn a_record_that_is_too_long_comes_in_parts_and_the_records_after_it_follow() {
    for delimiter in [&b"\n"[..], b"--"] {
        let long = [b'x'; 100];
        let input =
            [b"a", delimiter, &long[..9], delimiter, &long, delimiter, b"b", delimiter, b"c"].concat();
        for step in [1, 4, 7, 1000] {
            let (mut pieces, mut errors, mut excess) = (Vec::new(), Vec::new(), Vec::new());
            for chunk in Splitter::new(Slowly(&input, step), at(delimiter), 8).after(10) {
                match chunk {
                    Ok(Found::Records(chunk)) => {
                        pieces.extend(chunk.pieces().map(|piece| piece.payload.to_vec()));
                    }
                    Ok(Found::Excess(bytes)) => excess.extend_from_slice(&bytes),
                    Err(error) => errors.push(error.to_string()),
                }
            }
            assert_eq!(pieces, [b"a", b"b", b"c"], "{step}");
            assert_eq!(excess, [b'x'; 109], "{step}");
            assert!(errors.len() == 2 && errors[1].contains(" 13: it has 100 bytes"), "{errors:?}");
        }
    }
}

#[test]
fn an_endless_record_is_refused() {
    let mut splitter = Splitter::new(io::repeat(b'x'), at(b"\n"), 1 << 20);
    let error = splitter.find_map(Result::err).unwrap().to_string();
    assert!(error.starts_with("line 1: it has at least "), "{error}");
    assert!(splitter.next().is_none());
}

#[test]
fn an_unsplit_input_is_one_record_even_if_empty() {
    for input in [&b""[..], b"a\nb\n", &[0; 300_000]] {
        assert_eq!(split(input, &Split::Whole, 1 << 20, 777), (vec![(input.to_vec(), true)], None));
    }
    let (pieces, error) = split(&[1; 2000], &Split::Whole, 1000, 10_000);
    assert!(pieces.is_empty());
    assert_eq!(error.unwrap(), "record 1: it has 2000 bytes; 1000 is the most a record can have");
}

#[test]
fn a_read_error_names_the_last_line() {
    let input = Read::chain(&b"a\nb\nc"[..], Broken);
    struct Broken;
    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("gone"))
        }
    }
    let mut splitter = Splitter::new(input, at(b"\n"), 100);
    assert_eq!(records(splitter.next()).count(), 2);
    let error = splitter.next().unwrap().unwrap_err().to_string();
    assert_eq!(error, "the input cannot be read after line 2");
    // Also within a line that is too long.
    let input = Read::chain(Read::chain(&b"a\nb\n"[..], &b"ccccc"[..]), Broken);
    let error = Splitter::new(input, at(b"\n"), 3).find_map(Result::err).unwrap().to_string();
    assert_eq!(error, "the input cannot be read after line 2");
}

#[test]
fn skipping_leaves_the_other_records_unchanged() {
    let chunk = || records(Splitter::new(&b"a\nbb\n\nccc\n"[..], at(b"\n"), 100).next());
    for count in 0..6u64 {
        let mut rest = chunk();
        let dropped = rest.skip(count);
        let all = chunk();
        let left: Vec<_> = all.pieces().skip(count as usize).collect();
        assert_eq!(rest.pieces().collect::<Vec<_>>(), left);
        assert_eq!(all.bytes()[dropped..], *rest.bytes());
    }
}
