//! The scenarios, and the table of those that run between two runtimes.

mod channels;
mod cursors;
mod filters;
mod network_faults;
mod partitions;
mod patterns;
mod requests;
mod shutdown;
mod tls;
mod transports;
mod typed;
mod waiting_for_receivers;

pub use channels::*;
pub use cursors::*;
pub use filters::*;
pub use network_faults::*;
pub use partitions::*;
pub use patterns::*;
pub use requests::*;
pub use shutdown::*;
pub use tls::*;
pub use transports::*;
pub use typed::*;
pub use waiting_for_receivers::*;

macro_rules! name_scenarios {
    ($dollar:tt all { $($(#[$attribute:meta])* $name:ident),+ $(,)? } two_runtimes { $($both:ident: $reason:literal),+ $(,)? }) => {
        /// Creates a test for each scenario with one pair of runtimes.
        #[macro_export]
        macro_rules! each_scenario {
            ($dollar from:ty, $dollar to:ty) => {
                $(
                    #[test]
                    $(#[$attribute])*
                    fn $name() {
                        $crate::with_time_limit($crate::scenarios::$name::<$dollar from, $dollar to>);
                    }
                )+
            };
        }

        /// Creates a test for each scenario that depends on both runtimes.
        #[macro_export]
        macro_rules! each_scenario_of_two_runtimes {
            ($dollar from:ty, $dollar to:ty) => {
                $(
                    #[test]
                    fn $both() {
                        $crate::with_time_limit($crate::scenarios::$both::<$dollar from, $dollar to>);
                    }
                )+
            };
        }

        /// The names of all scenarios.
        pub const ALL: &[&str] = &[$(stringify!($name)),+];
        /// The names of the scenarios that also run between two different runtimes, and the reason for each.
        pub const TWO_RUNTIMES: &[(&str, &str)] = &[$((stringify!($both), $reason)),+];
    };
}

name_scenarios! { $
    all {
        records_arrive_with_key_headers_and_timestamp,
        records_become_written_and_durable_in_each_durability_mode,
        a_receiver_can_open_before_its_node_and_channel_exist,
        a_sender_creates_a_channel_with_its_settings_on_a_node_that_starts_later,
        without_wait_a_missing_channel_is_an_error,
        a_receiver_gets_every_record_sent_after_it_opened,
        only_a_seal_ends_a_channel,
        a_receiver_starts_resumes_and_seeks_where_asked,
        a_gap_is_reported_once_and_receiving_continues,
        batches_send_and_receive_the_same_as_single_calls,
        only_records_that_match_the_filter_arrive,
        a_cursor_resumes_at_its_commit_from_any_node,
        the_latest_receiver_owns_a_cursor,
        a_pattern_receiver_continues_at_the_cursor_of_each_channel,
        the_latest_pattern_receiver_owns_the_cursors,
        a_pattern_receiver_follows_created_and_deleted_channels,
        merged_channels_arrive_in_time_order,
        a_pattern_receiver_resumes_from_saved_positions,
        a_pattern_receiver_gets_each_record_once_over_cut_connections,
        records_of_a_key_stay_in_order_with_eight_senders,
        records_of_a_key_stay_in_order_over_cut_connections,
        the_partition_count_of_a_channel_is_fixed,
        a_late_receiver_reads_the_whole_channel,
        ten_receivers_each_get_every_record,
        a_large_record_passes_a_small_window,
        threads_send_through_clones_of_one_sender,
        each_record_of_a_ping_pong_wakes_its_receiver,
        a_producer_resumes_at_its_next_sequence,
        a_note_is_returned_to_its_producer,
        a_full_send_queue_refuses_records_and_loses_none,
        only_clients_with_the_token_are_served,
        a_malformed_client_does_not_disturb_others,
        channels_are_listed_described_sealed_and_deleted,
        receivers_and_publishers_are_listed_with_their_positions,
        #[cfg_attr(windows, ignore = "shares a data directory")]
        a_second_program_works_through_the_socket_of_the_data_directory,
        #[cfg_attr(windows, ignore = "shares a data directory")]
        a_second_program_takes_over_the_data_directory,
        #[cfg_attr(windows, ignore = "shares a data directory")]
        a_second_program_listens_and_passes_connections_on,
        a_receiver_works_over_a_stream_of_the_program,
        a_receiver_reconnects_with_the_programs_connector,
        a_node_can_connect_to_its_receiver,
        a_receiver_gets_each_record_once_over_cut_connections,
        a_receiver_gets_each_record_once_over_half_closed_connections,
        a_publisher_delivers_each_record_once_over_cut_connections,
        a_receiver_reads_a_stream_that_arrives_in_small_pieces,
        a_publisher_writes_to_a_stream_that_takes_small_pieces,
        events_report_connections_losses_and_resumes,
        traffic_shows_no_payload_name_or_token,
        somebody_in_the_middle_who_passes_everything_on_is_refused,
        a_replayed_connection_is_refused,
        a_node_without_tls_is_called_only_with_tls_turned_off,
        certificates_of_an_authority_take_the_place_of_a_token,
        #[cfg_attr(windows, ignore = "shares a data directory")]
        tls_connections_are_passed_on_to_the_holder,
        a_node_connects_to_its_receiver_by_tls,
        typed_values_arrive_as_sent_at_early_and_late_receivers,
        ten_receivers_each_get_every_value_in_every_codec,
        opening_with_another_content_type_fails,
        a_value_is_refused_by_a_reader_with_other_fields,
        json_refuses_nan,
        a_map_reader_deletes_the_keys_that_a_truncation_removes,
        a_typed_pattern_receiver_reports_each_channel_of_another_content_type_once,
        a_typed_receiver_can_open_before_the_content_type_is_set,
        an_undecodable_record_is_reported_once_and_receiving_continues,
        only_the_right_key_decrypts_values,
        compressed_records_arrive_as_sent,
        custom_transforms_are_undone_in_reverse_order,
        a_server_that_sends_no_preface_delivers_nothing,
        a_sender_waits_until_enough_receivers_are_open,
        done_waits_until_every_open_receiver_has_every_record,
        done_does_not_wait_for_a_dropped_receiver,
        send_to_waits_until_the_receivers_have_the_record,
        filtered_out_records_count_as_received,
        a_publisher_cannot_wait_for_receivers,
        waiting_for_receivers_ends_with_the_node_or_the_channel,
        records_survive_a_restart,
        shutdown_delivers_records_and_reports_the_undelivered,
        handles_drop_at_any_time_without_waiting,
        a_closed_node_frees_its_port_and_directory,
    }
    // Below the adapters, both sides of a connection run the same code. These scenarios test what the
    // adapters do at its two ends; the others would give the same results as with one runtime.
    two_runtimes {
        a_receiver_can_open_before_its_node_and_channel_exist: "connecting, and retrying until the node is there",
        a_receiver_gets_each_record_once_over_cut_connections: "reconnecting a receiver",
        a_receiver_gets_each_record_once_over_half_closed_connections: "how one runtime ends a direction and the other notices",
        a_publisher_delivers_each_record_once_over_cut_connections: "publishing, acknowledgements, and sending again after a reconnect",
        a_large_record_passes_a_small_window: "large records and flow control",
        only_a_seal_ends_a_channel: "sealing, and a receive that is cancelled by a timeout",
        each_record_of_a_ping_pong_wakes_its_receiver: "wake-ups in both directions",
        a_cursor_resumes_at_its_commit_from_any_node: "cursors, and a restart of the node",
        a_pattern_receiver_follows_created_and_deleted_channels: "patterns: many streams on one connection",
        shutdown_delivers_records_and_reports_the_undelivered: "shutting down while the other side receives",
        handles_drop_at_any_time_without_waiting: "cancelling everything at once",
    }
}
