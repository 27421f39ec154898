//! Computes our network coordinate with the Vivaldi algorithm, with height and adjustment, as
//! serf's `coordinate` package does. This module is pure: measurements and random numbers are
//! arguments.

use model::gossip::coordinate::{ERROR_MAX, HEIGHT_MIN};
use model::row::CoordinateV1;
use rt::Rng;

/// Weight of a single measurement when the error of our coordinate is updated. Serf calls it c_e.
const ERROR_WEIGHT: f64 = 0.25;
/// Weight of a single measurement when the position of our coordinate is updated. Serf calls it
/// c_c.
const FORCE_WEIGHT: f64 = 0.25;
/// Number of measurements over which the adjustment is averaged.
const ADJUSTMENTS: usize = 20;
/// Distance from the origin, in seconds, at which each measurement pulls our coordinate one second
/// back towards the origin. Serf calls this value ρ.
const GRAVITY: f64 = 150.0;
/// Values below this count as zero. Applies to times in seconds and to sums of errors.
const NOTHING: f64 = 1.0e-6;
/// Longest plausible round-trip time, in seconds.
pub(crate) const RTT_MAX: f64 = 10.0;
/// Maximum of every number in a coordinate. Coordinates of healthy members stay within a few times
/// [`RTT_MAX`]. A larger number comes from a broken or hostile member and must not affect our
/// coordinate.
const NUMBER_MAX: f64 = 1_000.0;

/// Our coordinate, with the state from which it is updated.
#[derive(Debug, Clone)]
pub(crate) struct Vivaldi {
    coordinate: CoordinateV1,
    /// For each of the latest measurements: the round-trip time minus the distance between our
    /// coordinate and the member's, in seconds. The distance is computed without adjustments.
    surpluses: [f64; ADJUSTMENTS],
    next: usize,
    /// How often the coordinate was reset because it had become invalid.
    resets: u64,
}

impl Default for Vivaldi {
    fn default() -> Self {
        let coordinate = CoordinateV1::default();
        Self { coordinate, surpluses: [0.0; ADJUSTMENTS], next: 0, resets: 0 }
    }
}

/// Whether the numbers of a coordinate are plausible.
pub(crate) fn is_sane(coordinate: &CoordinateV1) -> bool {
    // This also excludes NaN, because every comparison with NaN is false.
    coordinate.numbers().all(|number| number.abs() <= NUMBER_MAX)
        && coordinate.error >= 0.0
        && coordinate.height >= 0.0
}

impl Vivaldi {
    /// Starts from an earlier coordinate of this node, for which [`is_sane`] must be true.
    pub(crate) fn at(coordinate: CoordinateV1) -> Self {
        let surplus = 2.0 * coordinate.adjustment;
        Self { coordinate, surpluses: [surplus; ADJUSTMENTS], next: 0, resets: 0 }
    }

    /// Our current coordinate.
    pub(crate) fn coordinate(&self) -> &CoordinateV1 {
        &self.coordinate
    }

    /// How often the coordinate was reset because it had become invalid.
    pub(crate) fn resets(&self) -> u64 {
        self.resets
    }

    /// Adds a measurement: the member with the coordinate `other` is `rtt` seconds away.
    /// [`is_sane`] must be true for `other`, and `rtt` must be between 0 and [`RTT_MAX`].
    pub(crate) fn update(&mut self, other: &CoordinateV1, rtt: f64, rng: &Rng) {
        self.approach(other, rtt.max(NOTHING), rng);
        self.adjust(other, rtt);
        self.fall(rng);
        if !is_sane(&self.coordinate) {
            *self = Self { resets: self.resets + 1, ..Self::default() };
        }
    }

    /// Moves our coordinate towards the other member if that member is nearer than estimated, and
    /// away from it if it is farther.
    fn approach(&mut self, other: &CoordinateV1, rtt: f64, rng: &Rng) {
        let own = &mut self.coordinate;
        let distance = own.distance(other);
        let wrong = (distance - rtt).abs() / rtt;
        let weight = own.error / (own.error + other.error).max(NOTHING);
        let share = ERROR_WEIGHT * weight;
        own.error = (share * wrong + own.error * (1.0 - share)).min(ERROR_MAX);
        push(own, other, FORCE_WEIGHT * weight * (rtt - distance), rng);
    }

    fn adjust(&mut self, other: &CoordinateV1, rtt: f64) {
        self.surpluses[self.next] = rtt - self.coordinate.raw_distance(other);
        self.next = (self.next + 1) % ADJUSTMENTS;
        let sum: f64 = self.surpluses.iter().sum();
        // Take only half of the average, because the other side adds its own adjustment.
        self.coordinate.adjustment = sum / (2.0 * ADJUSTMENTS as f64);
    }

    /// Pulls the coordinate towards the origin, so that the coordinates of the whole cluster do not
    /// drift away together.
    fn fall(&mut self, rng: &Rng) {
        let middle = CoordinateV1::default();
        let far = middle.distance(&self.coordinate) / GRAVITY;
        push(&mut self.coordinate, &middle, -(far * far), rng);
    }
}

/// Moves the coordinate `own` away from the coordinate `from` by `force` seconds.
fn push(own: &mut CoordinateV1, from: &CoordinateV1, force: f64, rng: &Rng) {
    let between: [f64; 8] = std::array::from_fn(|i| own.position[i] - from.position[i]);
    let apart = length(&between);
    let direction = if apart > NOTHING { between.map(|x| x / apart) } else { anywhere(rng) };
    for (x, part) in own.position.iter_mut().zip(direction) {
        *x += part * force;
    }
    if apart > NOTHING {
        let height = own.height + (own.height + from.height) * force / apart;
        own.height = height.max(HEIGHT_MIN);
    }
}

/// Returns a random direction, in which to separate two members at the same position.
fn anywhere(rng: &Rng) -> [f64; 8] {
    let direction: [f64; 8] = std::array::from_fn(|_| rng.unit() - 0.5);
    let size = length(&direction);
    if size > NOTHING {
        return direction.map(|x| x / size);
    }
    std::array::from_fn(|i| if i == 0 { 1.0 } else { 0.0 })
}

fn length(vector: &[f64; 8]) -> f64 {
    vector.iter().map(|x| x * x).sum::<f64>().sqrt()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rt::Rng;

    use super::*;

    fn at(x: f64, error: f64) -> CoordinateV1 {
        let mut position = [0.0; 8];
        position[0] = x;
        CoordinateV1 { position, error, ..CoordinateV1::default() }
    }

    fn close(found: f64, wanted: f64) {
        // The pull towards the origin changes the result by some nanoseconds.
        assert!((found - wanted).abs() < 1e-8, "{found} is not {wanted}");
    }

    #[test]
    fn one_measurement_changes_the_coordinate_as_in_serf() {
        // The coordinates say 10 ms and the measurement says 30 ms. Both nodes are equally certain
        // of their coordinates.
        let mut own = Vivaldi { coordinate: at(0.01, 1.0), ..Vivaldi::default() };
        own.update(&at(0.0, 1.0), 0.030, &Rng::from_seed(1));
        let distance = 0.01 + 2.0 * HEIGHT_MIN;
        let wrong = (0.030 - distance) / 0.030;
        close(own.coordinate.error, 0.125 * wrong + 0.875);
        let force = 0.125 * (0.030 - distance);
        let height = HEIGHT_MIN + 2.0 * HEIGHT_MIN * force / 0.01;
        let (x, h) = (own.coordinate.position[0], own.coordinate.height);
        close(x, 0.01 + force);
        close(h, height);
        close(own.coordinate.adjustment, (0.030 - (0.01 + force) - (height + HEIGHT_MIN)) / 40.0);
    }

    #[test]
    fn a_restarted_node_continues_with_its_last_coordinate() {
        let last = CoordinateV1 { adjustment: -1e-4, ..at(0.01, 0.1) };
        let mut own = Vivaldi::at(last);
        assert_eq!(*own.coordinate(), last);
        own.update(&at(0.0, 0.1), 0.01, &Rng::from_seed(1));
        assert!(own.coordinate().distance(&last) < 3e-4, "{own:?}");
        assert!((own.coordinate().adjustment + 1e-4).abs() < 1e-5, "{own:?}");
    }

    #[test]
    fn gravity_grows_with_the_square_of_the_distance() {
        let mut own = Vivaldi { coordinate: at(15.0, 1.0), ..Vivaldi::default() };
        own.fall(&Rng::from_seed(1));
        assert!((own.coordinate.position[0] - (15.0 - 0.01)).abs() < 1e-6, "{own:?}");
    }

    #[test]
    fn two_nodes_with_equal_coordinates_move_apart() {
        let rng = Rng::from_seed(1);
        let mut own = Vivaldi::default();
        own.update(&CoordinateV1::default(), 0.1, &rng);
        let apart = length(&own.coordinate.position);
        close(apart, 0.125 * (0.1 - 2.0 * HEIGHT_MIN));
    }

    #[test]
    fn an_invalid_result_resets_the_coordinate() {
        // The coordinates are almost equal, but the measurement says ten seconds. That makes the
        // height very large.
        let mut own = Vivaldi { coordinate: at(2e-6, 1.0), ..Vivaldi::default() };
        let high = CoordinateV1 { height: 1.0, ..at(0.0, 1.0) };
        own.update(&high, RTT_MAX, &Rng::from_seed(1));
        assert_eq!((*own.coordinate(), own.resets()), (CoordinateV1::default(), 1));
    }

    /// Coordinates and round-trip times, up to the largest values that are accepted from members.
    fn member() -> impl Strategy<Value = (CoordinateV1, f64)> {
        let place = prop_oneof![-0.1..0.1, -NUMBER_MAX..NUMBER_MAX, Just(0.0), Just(1.1e-6)];
        let small = prop_oneof![0.0..0.1, 0.0..NUMBER_MAX, Just(0.0)];
        let rtt = prop_oneof![0.0..0.001, 0.0..RTT_MAX, Just(0.0), Just(RTT_MAX)];
        (prop::array::uniform8(place.clone()), small.clone(), place, small, rtt).prop_map(
            |(position, error, adjustment, height, rtt)| {
                (CoordinateV1 { position, error, adjustment, height }, rtt)
            },
        )
    }

    proptest! {
        #[test]
        fn coordinates_stay_valid_after_any_measurement(
            members in prop::collection::vec(member(), 1..200), seed: u64,
        ) {
            let (mut own, rng) = (Vivaldi::default(), Rng::from_seed(seed));
            for (other, rtt) in members {
                own.update(&other, rtt, &rng);
                let now = own.coordinate();
                prop_assert!(is_sane(now), "{now:?}");
                prop_assert!(now.error <= ERROR_MAX && now.height >= HEIGHT_MIN, "{now:?}");
                prop_assert_eq!(now.distance(&other), other.distance(now));
            }
        }
    }

    #[test]
    fn invalid_coordinates_are_recognised() {
        let good = CoordinateV1::default();
        assert!(is_sane(&good));
        for bad in [
            at(f64::NAN, 1.0),
            at(f64::INFINITY, 1.0),
            at(-1_001.0, 1.0),
            at(0.0, -0.1),
            CoordinateV1 { height: -1e-9, ..good },
            CoordinateV1 { adjustment: f64::NEG_INFINITY, ..good },
        ] {
            assert!(!is_sane(&bad), "{bad:?}");
        }
    }
}
