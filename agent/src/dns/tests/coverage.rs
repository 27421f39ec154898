//! Lists our DNS tests with the tests of Consul that they replace. Before changing a test, look
//! here for the rules of Consul that it checks.

use std::path::Path;

/// Names of our tests, each with the names of Consul's tests whose rules it checks.
const COVERED: &[(&str, &[&str])] = &[
    ("both_transports_answer_and_follow_changes", &["Over_TCP"]),
    (
        "unreachable_servers_are_a_failure_and_foreign_domains_are_refused",
        &["EmptyAltDomain", "ServiceLookup_FilterACL"],
    ),
    (
        "a_service_on_the_address_of_its_node",
        &[
            "InvalidQueries",
            "NonExistentLookup",
            "ServiceLookup_ExtraTags",
            "ServiceLookup_SRV_RFC",
            "ServiceLookup_SRV_RFC_TCP_Default",
            "ServiceLookup_MetaTXT",
            "IngressServiceLookup",
            "VirtualIPLookup",
            "CE_PeeredServices",
        ],
    ),
    (
        "an_unreachable_datacenter_is_a_failure_and_an_unknown_one_does_not_exist",
        &["NonExistentDC_Server", "NonExistentDC_RPC"],
    ),
    ("every_choice_and_order_is_equally_likely", &["PerfectlyRandomChoices"]),
    (
        "nodes",
        &[
            "NodeLookup",
            "NodeLookup_CaseInsensitive",
            "NodeLookup_PeriodName",
            "NodeLookup_AAAA",
            "NodeLookup_TXT",
            "NodeLookup_TXT_DontSuppress",
            "NodeLookup_ANY",
            "NodeLookup_A_SuppressTXT",
            "ServiceLookup_SuppressTXT",
        ],
    ),
    ("records_of_a_host_name_are_passed_on", &["NodeLookup_CNAME"]),
    (
        "every_record_of_a_node_has_the_ttl_for_nodes",
        &["NodeLookup_ANY_DontSuppressTXT", "NodeLookup_TTL"],
    ),
    (
        "reverse_lookups",
        &["ReverseLookup", "ReverseLookup_IPV6", "ReverseLookup_NotFound", "ServiceReverseLookup"],
    ),
    (
        "reverse_lookups_name_the_configured_domain_and_prefer_nodes",
        &[
            "ReverseLookup_CustomDomain",
            "Compression_ReverseLookup",
            "ServiceReverseLookup_IPV6",
            "ServiceReverseLookup_CustomDomain",
            "ServiceReverseLookupNodeAddress",
        ],
    ),
    ("reverse_names_have_an_exact_number_of_labels", &["IPFromARPA"]),
    (
        "queries_are_found_by_name_and_have_their_own_ttl",
        &["ServiceLookup", "ServiceLookup_PreparedQueryNamePeriod", "PreparedQuery_AgentSource"],
    ),
    ("an_instance_with_a_tag_and_an_address_of_its_own", &["ServiceAddressWithTagLookup"]),
    (
        "a_service_whose_address_is_its_own_name_is_at_its_node",
        &["ServiceLookupWithInternalServiceAddress"],
    ),
    (
        "a_service_with_an_address_of_its_own",
        &[
            "ServiceLookup_ServiceAddress_A",
            "ServiceLookup_ServiceAddress_SRV",
            "ServiceLookup_ServiceAddressIPV6",
        ],
    ),
    (
        "host_names_outside_our_domains_come_with_their_addresses",
        &["ServiceLookup_ServiceAddress_CNAME", "ServiceLookup_CNAME"],
    ),
    (
        "addresses_take_precedence_over_aliases_and_are_not_repeated",
        &[
            "ServiceLookupNoMultiCNAME",
            "ServiceLookupPreferNoCNAME",
            "ServiceLookup_Dedup",
            "ServiceLookup_Dedup_SRV",
        ],
    ),
    (
        "several_addresses_are_answered_without_the_host_names_among_them",
        &["ServiceLookupMultiAddrNoCNAME"],
    ),
    (
        "services_on_nodes_with_host_names",
        &[
            "ExternalServiceLookup",
            "ExternalServiceToConsulCNAMELookup",
            "ExternalServiceToConsulCNAMENestedLookup",
        ],
    ),
    ("a_host_name_is_an_alias_followed_inside_our_domain", &["InifiniteRecursion"]),
    (
        "names_and_tags_match_in_any_case_and_tags_may_contain_dots",
        &["ServiceLookup_CaseInsensitive", "ServiceLookup_TagPeriod"],
    ),
    ("services_tags_and_rfc_2782", &["ParseLocality"]),
    (
        "other_datacenters_are_answered_with_their_addresses_for_the_wan",
        &["EffectiveDatacenter", "ServiceLookup_WanTranslation"],
    ),
    (
        "health_decides_who_is_answered_and_with_which_weight",
        &["ServiceLookup_FilterCritical", "ServiceLookup_OnlyFailing", "ServiceLookup_OnlyPassing"],
    ),
    ("instances_are_returned_in_every_order", &["ServiceLookup_Randomize"]),
    (
        "the_truncation_bit_is_set_only_if_enabled_and_answers_are_missing",
        &["ServiceLookup_Truncate", "trimUDPResponse_NoTrim"],
    ),
    ("as_many_instances_are_answered_as_fit", &["ServiceLookup_LargeResponses", "BinarySearch"]),
    (
        "a_record_limit_counts_addresses_on_every_transport_but_not_srv",
        &["ServiceLookup_ARecordLimits"],
    ),
    ("long_names_leave_space_for_fewer_instances", &["ServiceLookup_AnswerLimits"]),
    (
        "answers_over_tcp_are_limited_by_the_size_of_a_frame",
        &["TCP_and_UDP_Truncate", "trimTCPResponse_TrimLimitWithNS"],
    ),
    ("plain_datagrams_carry_the_answer_limit", &["trimUDPResponse_TrimLimit"]),
    (
        "an_soa_record_is_answered_without_name_servers_that_do_not_fit",
        &["trimUDPResponse_TrimLimitWithNS"],
    ),
    (
        "a_datagram_is_never_larger_than_the_client_accepts",
        &[
            "trimUDPResponse_TrimSize",
            "trimUDPResponse_TrimSizeEDNS",
            "trimUDPResponse_TrimSizeMaxSize",
        ],
    ),
    ("metadata_is_left_out_before_instances", &["syncExtra"]),
    ("the_preferred_instances_stay_in_a_truncated_answer", &["EDNS_Truncate_AgentSource"]),
    ("compression_can_be_turned_off", &["Compression_trimUDPResponse", "Compression_Query"]),
    ("a_foreign_query_is_passed_on_as_the_client_sent_it", &["Compression_Recurse", "Recurse"]),
    ("the_opt_record_echoes_size_subnet_and_do_bit", &["EDNS0"]),
    (
        "instances_come_in_the_order_for_the_client",
        &["EDNS0_ECS", "ECSNotGlobalError", "PreparedQueryNearIPEDNS", "PreparedQueryNearIP"],
    ),
    ("an_exact_ttl_beats_prefixes_and_the_longest_prefix_wins", &["ServiceLookup_TTL"]),
    ("keys_and_values_are_escaped", &["EncodeKVasRFC1464"]),
    ("the_zone_itself", &["SOA_Settings", "NSRecords", "NSRecords_IPV6"]),
    (
        "name_servers_are_named_in_the_domain_of_the_question",
        &["AltDomain_NSRecords", "AltDomain_NSRecords_IPV6", "AltDomain_DCName_Overlap"],
    ),
    (
        "a_second_domain_is_answered_in_its_own_names",
        &["AltDomains_Service", "AltDomains_SOA", "AltDomain_ServiceLookup_ServiceAddress_A"],
    ),
    ("a_domain_inside_the_other_one_hides_no_service", &["AltDomains_Overlap"]),
    ("a_second_domain_in_names_of_ipv6_addresses", &["AltDomain_ServiceLookup_ServiceAddressIPV6"]),
    (
        "tagged_addresses_are_chosen_by_family",
        &["Lookup_TaggedIPAddresses", "NonExistentLookupEmptyAorAAAA"],
    ),
    (
        "addresses_in_names",
        &[
            "AddressLookup",
            "AddressLookupANY",
            "AddressLookupInvalidType",
            "AddressLookupIPV6",
            "AddressLookupIPV6InvalidType",
        ],
    ),
    ("a_copy_that_is_too_old_is_asked_for_again_at_the_leader", &["PreparedQuery_AllowStale"]),
    ("recursors_have_port_53_unless_they_name_one", &["RecursorAddr"]),
    ("a_truncated_answer_makes_the_client_ask_over_tcp", &["Recurse_Truncation"]),
    ("a_silent_recursor_is_given_up", &["RecursorTimeout"]),
    (
        "the_next_recursor_is_asked_after_a_failure",
        &["CycleRecursorCheck", "CycleRecursorCheckAllFail"],
    ),
    ("connect_names_lead_to_the_proxies_of_a_service", &["ConnectServiceLookup"]),
    ("a_reload_changes_the_next_answer", &["V1ConfigReload"]),
    ("a_reload_does_not_change_an_answer_that_is_being_built", &["ReloadConfig_DuringQuery"]),
    ("usual_labels_have_letters_digits_and_hyphens", &["ValidLabel", "DNSInvalidRegex"]),
];

/// Adds the content of all files in a folder to `text`.
fn read(folder: &Path, text: &mut String) {
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            read(&path, text);
        } else {
            text.push_str(&std::fs::read_to_string(path).expect("a source file"));
        }
    }
}

#[test]
fn every_test_in_the_list_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut text =
        std::fs::read_to_string(root.join("../src/config/resolve/dns.rs")).expect("a file");
    read(&root.join("src/dns"), &mut text);
    read(&root.join("src/definition"), &mut text);
    for (test, rules) in COVERED {
        assert!(text.contains(&format!("fn {test}(")), "{test} covers {rules:?}, but is missing");
    }
}
