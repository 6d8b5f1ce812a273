//! Scenarios of wallets and their quorums, grouped by feature. They run the real code in `keyless_sim`.
#![allow(clippy::unwrap_used, clippy::panic)]

mod addresses {
    pub mod gap_limit;
    pub mod leases;
    pub mod peer_claims;
}

mod admission {
    pub mod concurrent_sessions;
    pub mod floods;
    pub mod honest_callers;
    pub mod non_members;
    pub mod overload;
}

mod approvals {
    pub mod abandonments;
    pub mod delegation;
    pub mod early_abort;
    pub mod fee_bumps;
    pub mod gate;
    pub mod hang_ups;
    pub mod lost_disk;
    pub mod lost_members;
    pub mod memos;
    pub mod obstacles;
    pub mod own_copies;
    mod payout_queue;
    pub mod pending_payments;
    pub mod rejections;
    pub mod required;
    pub mod resumed_changes;
    pub mod resumed_payments;
    pub mod users;
    pub mod waiting_calls;
    pub mod waiting_changes;
    pub mod withdrawals;
    mod withdrawn_approvals;
}

mod backup {
    pub mod forged_backups;
    pub mod lost_leases;
    pub mod member_backups;
    pub mod needs;
    mod newest_file;
    mod papers;
    pub mod restore;
    mod reused_names;
    pub mod sets;
}

mod blame {
    pub mod concurrent_ot_checks;
    pub mod evidence;
    pub mod pair_bans;
    mod repeated_ids;
}

mod books {
    pub mod audit_log;
    pub mod invoices;
    pub mod month_end;
    pub mod notes;
    pub mod reviews;
    pub mod statements;
}

mod idempotency {
    pub mod background_repeats;
    pub mod forgotten_keys;
    pub mod gossiped_records;
    pub mod idempotent_payments;
    pub mod order_doubts;
    pub mod orders;
    pub mod retries_while_behind;
}

mod invoices {
    pub mod coins;
    pub mod duplicates;
    pub mod keyed_drafts;
    pub mod moves;
    pub mod reviews;
    pub mod success;
}

mod fallback {
    pub mod agreement;
    pub mod lifetime;
}

mod keygen {
    pub mod inconsistent_outcome;
    pub mod invitations;
    pub mod low_degree;
    pub mod simultaneous;
}

mod links {
    mod round_trips;
    pub mod short_gaps;
    pub mod slow_links;
    pub mod versions;
}

mod payments {
    pub mod concurrent_members;
    pub mod fee_floors;
    pub mod network_partitions;
    pub mod replacements;
}

mod policy {
    pub mod authorization;
    pub mod common_limit;
    pub mod controls;
    pub mod cross_scheme;
    pub mod descriptors;
    pub mod dry_run;
    pub mod enforcement;
    pub mod freeze;
    pub mod health;
    pub mod limit_races;
    pub mod mempool_conflicts;
    pub mod observed_spends;
    pub mod operator_visibility;
    pub mod refusal_coverage;
    pub mod reported_thefts;
    pub mod request_validation;
    pub mod script_validation;
    pub mod void_charges;
    pub mod warnings;
}

mod replication {
    pub mod answers;
    pub mod broadcast_gate;
    pub mod catching_up;
    pub mod hostile;
    pub mod missed_blocks;
    pub mod shared_records;
}

mod replies {
    mod addresses;
    mod arguments;
    mod caller;
    mod history;
    mod members;
    mod oversight;
    mod payments;
    mod policies;
    mod sweeps;
    mod wallets;
}

mod reshare {
    pub mod absent_members;
    pub mod ceremony_end_races;
    pub mod concurrent_payments;
    pub mod epoch_switch;
    pub mod forged_epochs;
    pub mod key_import;
    pub mod leaving;
    pub mod lost_frames;
    pub mod missed_membership_change;
    pub mod new_members;
    pub mod preflight;
    pub mod proposal_refusals;
    pub mod removed_members;
    pub mod returning_members;
    pub mod share_lifecycle;
    pub mod slow_members;
    pub mod standby;
    pub mod suspension_during_refresh;
}

mod rollback {
    pub mod detection;
    pub mod old_state;
    pub mod startup;
    pub mod suspensions;
    pub mod waiting_calls;
}

mod signing {
    pub mod any_script;
    pub mod byzantine_responses;
    pub mod member_faults;
    pub mod negated_s;
    pub mod nonces_on_request;
    pub mod request_refusals;
    pub mod reservations;
    pub mod roast;
    pub mod seeds;
    pub mod taproot_one_round;
}

mod slow {
    mod replays_and_mutations;
    mod replicated_calls;
    mod replication_growth;
    mod verdict_sweep;
}

mod support {
    pub mod epoch_switch_faults;
    pub mod log_capture;
    pub mod office;
    pub mod scripted_member;
    pub mod transactions;
}

mod wallets {
    pub mod basic_operations;
    pub mod busy_node;
    pub mod copied_directories;
    pub mod damaged_files;
    pub mod fresh_key;
    pub mod idle;
    pub mod new_share_passphrases;
    pub mod passphrase_files;
    pub mod prune_locks;
    pub mod reindex;
    pub mod retired_outputs;
    pub mod scan_gaps;
    pub mod share_arrival;
    pub mod stopping;
    pub mod unloaded_directory;
    pub mod unreadable_rows;
    pub mod volumes;
}
