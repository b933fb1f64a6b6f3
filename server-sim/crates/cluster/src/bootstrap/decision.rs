//! Chooses the next bootstrap step of a starting node, as a pure function of [`View`].

/// This node's role in relation to the seed list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The node is the only seed, or there are no seeds.
    Alone,
    /// One of several seeds, which initialise the cluster together.
    Seed,
    /// The node is not a seed and joins an existing cluster.
    Joiner,
}

/// The inputs of the decision.
#[derive(Debug, Clone, Copy)]
pub(super) struct View {
    pub(super) role: Role,
    /// Whether to initialise the cluster automatically once all seeds are up.
    pub(super) auto_init: bool,
    /// Whether the metadata store records the cluster as initialised.
    pub(super) founded: bool,
    /// Whether every seed is up.
    pub(super) seeds_up: bool,
    /// Whether another node is up.
    pub(super) has_live_peer: bool,
    /// Whether a lease holder is missing from this node's member list.
    pub(super) has_unknown_holders: bool,
    /// Whether the node has waited long enough for every unrenewed lease to expire.
    pub(super) leases_expired: bool,
    /// Whether an unknown lease holder may still be renewing its lease.
    pub(super) has_active_holders: bool,
}

/// The next bootstrap step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// Write the cluster record.
    Found,
    /// Wait until something changes.
    Await(WaitReason),
    /// Start serving.
    Serve,
}

/// The reason why the node cannot serve yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitReason {
    /// An operator must run `hstream init`.
    Init,
    /// The other seeds must be up before the cluster can be initialised.
    Seeds,
    /// There is no live node to join.
    LivePeer,
    /// Some lease holders are still unknown, so this node would treat their resources as unowned.
    Peers,
    /// Other nodes run, but this one reaches none. Both sides would keep taking each other's resources.
    CutOff,
}

pub(super) fn decide(view: &View) -> Next {
    if view.role == Role::Joiner && !view.has_live_peer {
        return Next::Await(WaitReason::LivePeer);
    }
    if !view.founded {
        return match view.role {
            Role::Alone => Next::Found,
            Role::Seed if view.auto_init && view.seeds_up => Next::Found,
            Role::Seed if view.auto_init => Next::Await(WaitReason::Seeds),
            Role::Seed | Role::Joiner => Next::Await(WaitReason::Init),
        };
    }
    if view.has_unknown_holders && !view.leases_expired {
        Next::Await(WaitReason::Peers)
    } else if view.has_active_holders && !view.has_live_peer {
        Next::Await(WaitReason::CutOff)
    } else {
        Next::Serve
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIEW: View = View {
        role: Role::Seed,
        auto_init: false,
        founded: false,
        seeds_up: false,
        has_live_peer: false,
        has_unknown_holders: false,
        leases_expired: false,
        has_active_holders: false,
    };

    #[test]
    fn a_single_seed_founds_its_cluster_at_once() {
        let alone = View { role: Role::Alone, ..VIEW };
        assert_eq!(decide(&alone), Next::Found);
        assert_eq!(decide(&View { founded: true, ..alone }), Next::Serve);
    }

    #[test]
    fn several_seeds_wait_for_init_even_if_all_are_up() {
        for seeds_up in [false, true] {
            assert_eq!(
                decide(&View { seeds_up, has_live_peer: seeds_up, ..VIEW }),
                Next::Await(WaitReason::Init)
            );
        }
        assert_eq!(decide(&View { founded: true, ..VIEW }), Next::Serve);
    }

    #[test]
    fn auto_init_founds_as_soon_as_all_seeds_are_up_and_not_before() {
        let auto = View { auto_init: true, has_live_peer: true, ..VIEW };
        assert_eq!(decide(&auto), Next::Await(WaitReason::Seeds));
        assert_eq!(decide(&View { seeds_up: true, ..auto }), Next::Found);
    }

    #[test]
    fn joiner_never_founds_and_always_needs_a_live_peer() {
        let joiner = View { role: Role::Joiner, auto_init: true, seeds_up: true, ..VIEW };
        assert_eq!(decide(&joiner), Next::Await(WaitReason::LivePeer));
        assert_eq!(decide(&View { has_live_peer: true, ..joiner }), Next::Await(WaitReason::Init));
        assert_eq!(
            decide(&View { founded: true, leases_expired: true, ..joiner }),
            Next::Await(WaitReason::LivePeer)
        );
        assert_eq!(decide(&View { founded: true, has_live_peer: true, ..joiner }), Next::Serve);
    }

    #[test]
    fn restarted_seed_waits_for_lease_holders_until_their_leases_expire() {
        for role in [Role::Alone, Role::Seed] {
            let back = View { role, founded: true, has_unknown_holders: true, ..VIEW };
            assert_eq!(decide(&back), Next::Await(WaitReason::Peers));
            assert_eq!(decide(&View { has_unknown_holders: false, ..back }), Next::Serve);
            assert_eq!(decide(&View { leases_expired: true, ..back }), Next::Serve);
        }
    }

    #[test]
    fn active_holders_stop_only_a_node_that_reaches_no_other() {
        let late = View { founded: true, has_unknown_holders: true, leases_expired: true, ..VIEW };
        let cut_off = View { has_active_holders: true, ..late };
        assert_eq!(decide(&cut_off), Next::Await(WaitReason::CutOff));
        assert_eq!(decide(&View { has_live_peer: true, ..cut_off }), Next::Serve);
    }
}
