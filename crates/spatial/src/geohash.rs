//! Geohashes: names of the cells that result from halving the longitude and the latitude in turn.

use geo::Point;

const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
const BITS_PER_DIGIT: usize = 5;

/// The ranges of longitude and latitude.
const GLOBE: [Range; 2] = [Range { low: -180.0, high: 180.0 }, Range { low: -90.0, high: 90.0 }];

#[derive(Clone, Copy)]
struct Range {
    low: f64,
    high: f64,
}

impl Range {
    fn middle(self) -> f64 {
        (self.low + self.high) / 2.0
    }

    fn halve(&mut self, keeps_upper: bool) {
        if keeps_upper { self.low = self.middle() } else { self.high = self.middle() }
    }

    /// The middle, with no more decimal places than the width of the range justifies.
    fn rounded_middle(self) -> f64 {
        let (middle, width) = (self.middle(), self.high - self.low);
        let scales = (0..=f64::DIGITS as i32).map(|places| 10f64.powi(places));
        let mut candidates = scales
            .filter(|scale| width * scale > 0.1)
            .map(|scale| (middle * scale).round_ties_even() / scale);
        // Adding zero turns -0 into 0.
        candidates.find(|value| (self.low..=self.high).contains(value)).unwrap_or(middle) + 0.0
    }
}

/// Returns the geohash of a longitude and a latitude. It is shorter than `length_max` if it is exact earlier.
pub fn to_geohash(point: Point, length_max: usize) -> String {
    let (target, mut ranges, mut hash) = ([point.x(), point.y()], GLOBE, String::new());
    for position in 0..length_max {
        let mut digit = 0;
        for axis in (0..BITS_PER_DIGIT).map(|bit| (position * BITS_PER_DIGIT + bit) % 2) {
            let is_upper = target[axis] >= ranges[axis].middle();
            ranges[axis].halve(is_upper);
            digit = digit << 1 | usize::from(is_upper);
        }
        hash.push(char::from(DIGITS[digit]));
        if ranges.map(Range::middle) == target {
            break;
        }
    }
    hash
}

/// Returns the longitude and the latitude of a cell, or `None` if the text is not a geohash.
pub fn from_geohash(hash: &[u8]) -> Option<Point> {
    let mut ranges = GLOBE;
    for (position, letter) in hash.iter().enumerate() {
        let digit = DIGITS.iter().position(|known| known.eq_ignore_ascii_case(letter))?;
        for bit in 0..BITS_PER_DIGIT {
            ranges[(position * BITS_PER_DIGIT + bit) % 2]
                .halve((digit >> (BITS_PER_DIGIT - 1 - bit)) & 1 == 1);
        }
    }
    (!hash.is_empty()).then(|| Point::new(ranges[0].rounded_middle(), ranges[1].rounded_middle()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_geohash_names_a_cell_around_its_point() {
        assert_eq!(to_geohash(Point::new(13.4, 52.5), 12), "u33d8vmddtk4");
        assert_eq!(from_geohash(b"U33DC0C"), Some(Point::new(13.405, 52.52)));
        assert_eq!(from_geohash(b"u"), Some(Point::new(22.0, 68.0)));
        assert_eq!(from_geohash(b"ua"), None);
        assert_eq!(from_geohash(b""), None);
    }
}
