//! Runs drawn scenarios. None may break the rules 1 to 3, and only few the others.

use std::ops::Range;

use sim::outage::{OutageScenario, Step};

use crate::{number, series, variable};

/// Share of the seeds that may break the rules from 4 on. docs/reference/outages.md has the measured share.
/// Any change of timing gives each seed another run, so a list of accepted seeds would not last.
const TOLERATED_PERCENT: usize = 4;

/// The seeds that run unless the variables `SEEDS` and `FIRST` name others.
const SEEDS: Range<u64> = 30_000_000..30_000_006;
/// The seeds that `SEEDS=known` selects. Each of them has shown a fault.
const KNOWN_SEEDS: &[u64] = &[
    181, 202, 224, 1049, 5028, 5094, 5102, 5112, 5138, 5146, 5396, 5532, 6065, 6111, 6340, 6696,
    6781, 7079, 7105, 7552, 8526, 8845, 8916, 8927, 7732, 8635, 11_268, 11_398, 12_432, 14_777,
    15_428, 16_742, 20_292, 20_439, 14_349, 21_012, 40_035, 22_401, 22_510, 32_233, 32_658, 16_543,
    21_033, 52_035, 52_348, 52_512, 53_699, 54_820, 54_873, 57_819, 57_972, 58_644, 71_382, 80_285,
    55_001, 201_133, 201_267, 201_924, 206_168, 207_567, 212_630, 217_698, 10_000_018, 10_000_365,
    10_001_418, 10_001_671, 10_001_895, 10_001_921, 10_003_498, 72_081, 300_277, 300_357, 302_721,
    303_572, 303_792, 304_053, 304_273, 305_119, 305_420, 311_928, 10_001_486, 10_003_330,
    10_003_655, 10_003_984, 10_004_215, 303_305, 10_002_001, 304_264, 310_574, 312_976, 313_100,
    320_029, 320_675, 320_721, 321_019, 321_285, 321_512, 321_763, 321_933, 324_563, 331_068,
    301_522, 304_039, 324_894, 331_397, 332_167, 340_454, 350_292, 352_624, 353_697, 360_223,
    361_675, 100_232, 370_609, 371_121, 372_400, 373_313, 373_993, 374_352, 374_762, 375_018,
    375_485, 10_010_067, 10_010_549, 10_010_585, 10_010_637, 10_010_691, 10_010_701, 10_011_217,
    10_011_240, 10_012_030, 10_012_134, 303_518, 380_727, 381_637, 381_713, 381_847, 10_010_038,
    10_011_013, 10_012_372, 10_012_568, 10_012_720, 10_012_812, 10_013_707, 10_013_889, 10_014_365,
    10_014_389, 10_014_657, 10_014_745, 10_014_757, 10_015_061, 10_015_173, 10_015_309, 10_015_505,
    10_015_548, 10_016_181, 10_016_567, 320_982, 324_884, 10_012_526, 10_014_152, 10_015_161,
    10_015_450, 10_016_517, 10_016_873, 391_498, 391_577, 393_870, 394_713, 394_962, 393_795,
    396_669, 397_169, 397_521, 397_598, 397_640, 397_845, 397_874, 398_025, 398_111, 399_792,
    400_485, 400_522, 401_863, 403_054, 406_366, 406_739, 406_765, 406_854, 407_797, 408_063,
    408_950, 409_179, 409_425, 20_000_008, 20_000_014, 20_000_092, 20_000_192, 31_000_003,
    31_000_077, 31_000_503, 32_000_222,
];

#[test]
fn nearly_all_drawn_scenarios_keep_the_contract() {
    let seeds = if variable("SEEDS").as_deref() == Some("known") {
        KNOWN_SEEDS.to_vec()
    } else {
        let first = number("FIRST").unwrap_or(SEEDS.start);
        number("SEEDS").map_or(SEEDS, |count| first..first + count).collect()
    };

    let scenarios = seeds.into_iter().map(OutageScenario::draw).filter(is_short_enough);
    let named = Vec::from_iter(scenarios.map(|it| (it.seed.to_string(), it)));
    assert!(
        series::passes("seed", &named, TOLERATED_PERCENT),
        "see `scripts/test sim outage SEED`"
    );
}

#[expect(clippy::print_stdout, reason = "tells people which seeds do not run")]
fn is_short_enough(scenario: &OutageScenario) -> bool {
    let longest = number("WAIT_MAX").unwrap_or(u64::MAX);
    let is_long = scenario.steps.iter().any(|step| matches!(step, Step::Wait(it) if *it > longest));
    if is_long {
        println!("seed {} skipped: it waits for more than {longest} s", scenario.seed);
    }
    !is_long
}
