//! Traits that programs rely on: without `Send` for example, a node cannot move into a task.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;

use futures_core::Stream;
use mumbai_gossip::protocol::*;
use mumbai_gossip::sealed::*;
use mumbai_gossip::wire::*;
use mumbai_gossip::*;

fn threads<T: Send + Sync + Unpin + 'static>() {}
fn data<T: Clone + Debug + PartialEq>() {}
fn eq<T: Eq>() {}
fn copy<T: Copy>() {}
fn debug<T: Debug>() {}
fn error<T: Error + Display + Send + Sync + 'static>() {}
fn text<T: FromStr>() {}
fn default<T: Default>() {}
fn ordered<T: Ord>() {}
fn hashed<T: Hash + Eq>() {}
fn from<T: From<S>, S>() {}
fn stream<T, S: Stream<Item = Result<T, Missed>> + Unpin>() {}

#[test]
fn types_can_move_between_threads() {
    threads::<Node>();
    threads::<NodeBuilder>();
    threads::<Subscription<KeyChange>>();
    threads::<Machine>();
    threads::<Config>();
    threads::<Keyring>();
    threads::<Event>();
    threads::<Statistics>();
    threads::<Status>();
    threads::<Message>();
    threads::<Entry>();
    threads::<Effects>();
}

#[test]
fn types_can_be_cloned_compared_and_printed() {
    data::<KeyChange>();
    data::<MemberChange>();
    data::<MemberStatus>();
    data::<Event>();
    data::<State>();
    data::<Statistics>();
    data::<Status>();
    data::<Missed>();
    data::<NodeError>();
    data::<ConfigError>();
    data::<ParameterError>();
    data::<Parameters>();
    data::<Counters>();
    data::<Snapshot>();
    data::<Transmit>();
    data::<Now>();
    data::<KeyId>();
    data::<KeyringError>();
    data::<Plain>();
    data::<CanonicalJson>();
    data::<Entry>();
    data::<Data>();
    data::<Decoded>();
    data::<Dialect>();
    data::<Message>();
    data::<Skipped>();
    data::<Type>();
    data::<Reason>();
    data::<SizeLimits>();
    data::<TooLarge>();
    debug::<(Node, NodeBuilder, Subscription<Event>, Machine, Effects)>();
    debug::<(KeyFileError, StartError, StateError, DecodeOptions<'_>)>();
    let _: fn(&Config) -> Config = Config::clone;
    let _: fn(&Keyring) -> Keyring = Keyring::clone;
    let _: fn(&NodeBuilder) -> NodeBuilder = NodeBuilder::clone;
    eq::<(KeyChange, MemberChange, MemberStatus, Event, Statistics, Missed, NodeError, ConfigError)>(
    );
    eq::<(ParameterError, Parameters, Counters, Snapshot, Transmit, Now, KeyringError, Plain)>();
    eq::<(Entry, Dialect, Skipped, Type, SizeLimits, TooLarge)>();
}

#[test]
fn types_are_copied_ordered_and_hashed() {
    copy::<(
        State,
        Missed,
        NodeError,
        Now,
        KeyId,
        Plain,
        Dialect,
        Type,
        Reason,
        SizeLimits,
        TooLarge,
    )>();
    copy::<DecodeOptions<'_>>();
    ordered::<(KeyId, CanonicalJson, Reason)>();
    hashed::<(State, CanonicalJson, Reason)>();
    default::<(Now, Parameters, Effects, Counters, Plain, Data, SizeLimits)>();
    default::<DecodeOptions<'_>>();
    text::<Keyring>();
    text::<Plain>();
}

#[test]
fn errors_are_errors_with_conversions() {
    error::<StartError>();
    error::<StateError>();
    error::<KeyFileError>();
    error::<NodeError>();
    error::<Missed>();
    error::<ConfigError>();
    error::<ParameterError>();
    error::<KeyringError>();
    error::<Reason>();
    error::<TooLarge>();
    from::<StartError, ConfigError>();
    from::<StartError, StateError>();
    from::<ConfigError, ParameterError>();
    from::<NodeError, Reason>();
}

#[test]
fn subscription_is_a_stream() {
    stream::<KeyChange, Subscription<KeyChange>>();
    stream::<MemberChange, Subscription<MemberChange>>();
    stream::<Event, Subscription<Event>>();
}

#[test]
fn states_and_reasons_have_their_texts() {
    let states = [State::Alive, State::Suspect, State::Dead];
    assert_eq!(states.map(State::name), ["ALIVE", "SUSPECT", "DEAD"]);
    assert_eq!(State::Alive.to_string(), "ALIVE");
    assert_eq!(
        (Reason::EntrySize.code(), Reason::EntrySize.to_string()),
        ("entry.size", "entry.size".into())
    );
}
