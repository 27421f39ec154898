//! Estimates round-trip times between nodes from their network coordinates, as Serf does (Vivaldi).

use crate::row::{CoordinateV1, NodeCoordinateV1};

/// Initial and minimum height in seconds: 10 us, as in Serf.
pub const HEIGHT_MIN: f64 = 10e-6;
/// Initial and maximum error, without unit.
pub const ERROR_MAX: f64 = 1.5;

impl Default for CoordinateV1 {
    /// Returns the coordinate of a node that has measured nothing yet: the origin of the coordinate
    /// system.
    fn default() -> Self {
        Self { position: [0.0; 8], error: ERROR_MAX, adjustment: 0.0, height: HEIGHT_MIN }
    }
}

impl CoordinateV1 {
    /// All numbers of the coordinate, in a fixed order.
    pub fn numbers(&self) -> impl Iterator<Item = f64> {
        self.position.into_iter().chain([self.error, self.adjustment, self.height])
    }

    /// Whether all numbers are finite, which every calculation requires.
    pub fn is_finite(&self) -> bool {
        self.numbers().all(f64::is_finite)
    }

    /// Estimates the round-trip time between two nodes in seconds.
    pub fn distance(&self, other: &Self) -> f64 {
        let raw = self.raw_distance(other);
        let adjusted = raw + (self.adjustment + other.adjustment);
        if adjusted > 0.0 { adjusted } else { raw }
    }

    /// Estimates the round-trip time in seconds without the coordinates' `adjustment` terms.
    pub fn raw_distance(&self, other: &Self) -> f64 {
        let square = |(a, b): (f64, f64)| (a - b) * (a - b);
        let squares: f64 = self.position.into_iter().zip(other.position).map(square).sum();
        squares.sqrt() + (self.height + other.height)
    }
}

/// Estimates the round-trip time between two nodes in seconds. Each node is given by its
/// coordinates in all network segments. Returns `None` if the nodes have no segment in common,
/// because only coordinates of the same segment can be compared.
pub fn distance<'a>(
    from: impl IntoIterator<Item = &'a NodeCoordinateV1>,
    to: impl IntoIterator<Item = &'a NodeCoordinateV1> + Clone,
) -> Option<f64> {
    from.into_iter().find_map(|a| {
        let same = |b: &&NodeCoordinateV1| b.segment.eq_ignore_ascii_case(&a.segment);
        let b = to.clone().into_iter().find(same)?;
        Some(a.coordinate.distance(&b.coordinate))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at(x: f64, height: f64, adjustment: f64) -> CoordinateV1 {
        let mut position = [0.0; 8];
        position[3] = x;
        CoordinateV1 { position, error: 1.0, adjustment, height }
    }

    #[test]
    fn heights_and_adjustments_count_unless_they_lead_below_zero() {
        for (a, b, seconds) in [
            (at(0.0, 0.0, 0.0), at(0.0, 0.0, 0.0), 0.0),
            (at(0.25, 0.0, 0.0), at(-0.5, 0.0, 0.0), 0.75),
            (at(0.25, 0.125, 0.0), at(0.0, 0.25, 0.0), 0.625),
            (at(0.25, 0.0, -0.125), at(0.0, 0.0, 0.5), 0.625),
            (at(0.25, 0.0, -0.125), at(0.0, 0.0, -0.125), 0.25),
            (at(0.25, 0.0, -1.0), at(0.0, 0.0, 0.0), 0.25),
        ] {
            assert_eq!(a.distance(&b), seconds, "{a:?} {b:?}");
        }
    }

    #[test]
    fn only_coordinates_of_one_segment_are_compared() {
        let row = |segment: &str, x| NodeCoordinateV1 {
            node: "n".into(),
            segment: segment.into(),
            coordinate: at(x, 0.0, 0.0),
        };
        let (one, two) = ([row("", 1.0), row("a", 2.0)], [row("A", 5.0), row("b", 6.0)]);
        assert_eq!(distance(&one, &two), Some(3.0));
        assert_eq!(distance(&one[..1], &two), None);
        assert_eq!(distance(&[], &two), None);
    }

    proptest! {
        #[test]
        fn a_distance_is_the_same_both_ways_and_never_negative(
            a in prop::array::uniform11(-10.0..10.0), b in prop::array::uniform11(-10.0..10.0),
        ) {
            let of = |n: [f64; 11]| CoordinateV1 {
                position: std::array::from_fn(|i| n[i]),
                error: n[8],
                adjustment: n[9],
                height: f64::abs(n[10]),
            };
            let (a, b) = (of(a), of(b));
            prop_assert_eq!(a.distance(&b), b.distance(&a));
            prop_assert!(a.distance(&b) >= 0.0 && a.is_finite());
        }
    }
}
