use super::*;

type State = Custody<&'static str>;

const ROLES: [Role; 5] = [Role::Guest, Role::Bucket, Role::Standby, Role::Borrower, Role::Exclusive];

fn at(millis: u64) -> Instant {
    Instant::default().plus(Duration::from_millis(millis))
}

fn away() -> State {
    Custody::new(false)
}

fn standing_by() -> State {
    let mut state = away();
    state.claimed("claim");
    state
}

fn borrowing() -> State {
    let mut state = away();
    assert_eq!(state.taken(Role::Borrower), Taken::Watch);
    state
}

fn returning() -> State {
    let mut state = borrowing();
    assert!(state.begin_return(false, false));
    state
}

fn all_states() -> [State; 5] {
    [away(), standing_by(), Custody::new(true), borrowing(), returning()]
}

/// The action of a running borrower while a standby waits.
fn seek(state: &mut State, millis: u64) -> Seek {
    state.seek(Role::Borrower, at(millis), true, false)
}

/// Returns the directory to a standby that does not take it, and borrows it again.
fn return_in_vain(state: &mut State, millis: u64) {
    assert_eq!(state.look(at(millis), true), Look::ReturnUnlessStalled);
    assert!(state.begin_return(false, false));
    state.returned(at(millis));
    assert_eq!(seek(state, millis + 2_000), Seek::Open);
    assert_eq!(state.taken(Role::Borrower), Taken::Watch);
}

#[test]
fn only_the_transitions_of_the_drawing_change_the_state() {
    let name = |state: &State| format!("{state:?}").split('(').next().unwrap().to_owned();
    let after = |event: fn(&mut State)| {
        all_states().map(|mut state| {
            event(&mut state);
            name(&state)
        })
    };
    let unchanged = ["Away", "StandingBy", "Holding", "Borrowing", "Returning"];
    assert_eq!(after(|state| _ = seek(state, 0)), unchanged);
    assert_eq!(after(|state| _ = state.look(at(0), true)), unchanged);
    assert_eq!(after(|state| state.gave_way(at(0))), unchanged);
    assert_eq!(
        after(|state| state.claimed("claim")),
        ["StandingBy", "StandingBy", "Holding", "Borrowing", "Returning"]
    );
    assert_eq!(
        after(|state| _ = state.taken(Role::Standby)),
        ["Holding", "Holding", "Holding", "Borrowing", "Returning"]
    );
    assert_eq!(
        after(|state| _ = state.begin_return(false, false)),
        ["Away", "StandingBy", "Holding", "Returning", "Returning"]
    );
    assert_eq!(after(|state| state.returned(at(0))), ["Away", "StandingBy", "Holding", "Borrowing", "Away"]);
}

#[test]
fn each_state_says_what_the_node_has() {
    let ask = |question: fn(&State) -> bool| all_states().map(|state| question(&state));
    assert_eq!(ask(State::may_claim), [true, false, false, false, false]);
    assert_eq!(ask(State::is_standing_by), [false, true, false, false, false]);
    assert_eq!(ask(State::has_directory), [false, false, true, true, true]);
    assert_eq!(ask(State::keeps_directory), [false, false, true, true, false]);
    assert_eq!(ask(|state| state.may_release(false)), [false, false, false, false, true]);
}

#[test]
fn the_role_decides_how_a_node_without_the_directory_seeks_it() {
    let seeks = |standby_waits| ROLES.map(|role| away().seek(role, at(0), standby_waits, false));
    assert_eq!(seeks(false), [Seek::Connect, Seek::StartReplica, Seek::Open, Seek::Open, Seek::Open]);
    assert_eq!(seeks(true), [Seek::Connect, Seek::StartReplica, Seek::Open, Seek::Probe, Seek::Probe]);
    assert_eq!(ROLES.map(Role::may_relay), [false, false, true, true, true]);
}

#[test]
fn a_holder_never_opens_the_directory_again() {
    for role in ROLES {
        assert_eq!(State::new(true).seek(role, at(0), true, false), Seek::Serve);
    }
    assert_eq!(seek(&mut borrowing(), 0), Seek::Serve);
}

#[test]
fn a_node_that_is_closing_neither_takes_nor_releases_the_directory() {
    for role in ROLES {
        assert_eq!(all_states().map(|mut state| state.seek(role, at(0), false, true)), [Seek::Fail; 5]);
    }
    assert!(!returning().may_release(true));
}

#[test]
fn only_a_borrower_watches_for_a_standby() {
    for role in [Role::Bucket, Role::Standby, Role::Exclusive] {
        let mut state = away();
        assert_eq!(state.taken(role), Taken::Keep);
        assert_eq!(state.look(at(0), true), Look::Keep);
    }
    assert_eq!(borrowing().look(at(0), false), Look::Keep);
    assert_eq!(borrowing().look(at(0), true), Look::ReturnUnlessStalled);
}

#[test]
fn a_standby_keeps_its_first_claim_until_it_has_the_directory() {
    for (role, action) in [(Role::Standby, Seek::Open), (Role::Bucket, Seek::StartReplica)] {
        let mut state = standing_by();
        state.claimed("another");
        assert_eq!(state.seek(role, at(0), true, false), action);
        assert_eq!(state.taken(role), Taken::Succeed("claim"));
    }
}

/// NC-DSK-115
#[test]
fn a_free_directory_is_left_to_the_standby_for_two_seconds() {
    let mut state = away();
    state.gave_way(at(1_000));
    let actions = [2_999, 3_000, 15_999, 16_000].map(|millis| seek(&mut state, millis));
    assert_eq!(actions, [Seek::Wait, Seek::Open, Seek::Open, Seek::Probe]);
}

#[test]
fn the_wait_ends_when_the_standby_is_gone() {
    let mut state = away();
    state.gave_way(at(0));
    assert_eq!(state.seek(Role::Borrower, at(1), false, false), Seek::Open);
    assert_eq!(seek(&mut state, 2), Seek::Probe, "the next standby gets a chance of its own");
}

#[test]
fn no_return_begins_while_the_directory_is_kept_or_the_node_stops() {
    let mut state = borrowing();
    assert!(!state.begin_return(true, false) && !state.begin_return(false, true));
    assert!(state.keeps_directory());
    assert!(state.begin_return(false, false));
    assert!(!state.begin_return(false, false), "only one task may carry the return out");
}

#[test]
fn nothing_new_uses_a_store_that_is_being_returned() {
    for standby_waits in [true, false] {
        assert_eq!(returning().seek(Role::Borrower, at(60_000), standby_waits, false), Seek::Wait);
    }
}

#[test]
fn a_borrower_does_not_take_back_what_it_has_just_returned() {
    let mut state = returning();
    state.returned(at(5_000));
    let actions = [5_000, 6_999, 7_000].map(|millis| seek(&mut state, millis));
    assert_eq!(actions, [Seek::Wait, Seek::Wait, Seek::Open]);
}

#[test]
fn returns_to_a_standby_that_hangs_become_rarer_up_to_a_limit() {
    let (mut state, mut now) = (borrowing(), 0);
    for seconds in [15, 30, 60, 120, 240, 480, 600, 600] {
        return_in_vain(&mut state, now);
        now += seconds * 1_000;
        assert_eq!(state.look(at(now - 1), true), Look::Keep);
    }
}

#[test]
fn a_new_standby_does_not_inherit_the_backoff() {
    let mut state = borrowing();
    return_in_vain(&mut state, 0);
    assert_eq!(state.look(at(3_000), false), Look::Keep);
    return_in_vain(&mut state, 4_000);
    assert_eq!(state.look(at(19_000), true), Look::ReturnUnlessStalled);
}

#[test]
fn a_start_waits_only_for_a_dropped_node_of_this_program() {
    assert_eq!(refusal(Holder::Closing, Duration::from_millis(9_999)), None);
    assert!(refusal(Holder::Closing, Duration::from_secs(10)).unwrap().starts_with("this program"));
    assert!(refusal(Holder::ThisProgram, Duration::ZERO).unwrap().starts_with("this program"));
    assert!(refusal(Holder::OtherProgram, Duration::ZERO).unwrap().starts_with("another program"));
}
