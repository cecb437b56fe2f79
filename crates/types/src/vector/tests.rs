use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn stored(elements: &[f32]) -> Vec<u8> {
    encode(elements.iter().copied()).unwrap()
}

proptest! {
    #[test]
    fn stored_bytes_sort_like_the_elements(a in vec(any::<f32>(), 0..4), b in vec(any::<f32>(), 0..4)) {
        prop_assert_eq!(Some(stored(&a).cmp(&stored(&b))), a.partial_cmp(&b));
    }

    #[test]
    fn every_form_converts_back(values in vec(any::<f32>(), 2..9)) {
        let (bytes, to) = (stored(&values), FieldType::vector(Some(values.len())));
        let own = (Datum::Bytes(bytes.clone()), to.clone());
        for (value, from) in [own, export(&bytes, &FieldType::string()), export(&bytes, &FieldType::binary_string())] {
            prop_assert_eq!(&from_value(&value, Some(&from), &to).unwrap(), &bytes);
        }
    }

    #[test]
    fn distances_match_their_definitions(pairs in vec((-99_i8..99, -99_i8..99), 0..100)) {
        let (a, b): (Vec<f32>, Vec<f32>) = pairs.iter().map(|(x, y)| (f32::from(*x), f32::from(*y))).unzip();
        let sum = |term: fn(f64, f64) -> f64| pairs.iter().map(|&(x, y)| term(x.into(), y.into())).sum::<f64>();
        prop_assert_eq!(Metric::L1.distance(&a, &b), Some(sum(|x, y| (x - y).abs())));
        prop_assert_eq!(Metric::L2.distance(&a, &b), Some(sum(|x, y| (x - y) * (x - y)).sqrt()));
        prop_assert_eq!(Metric::NegativeInnerProduct.distance(&a, &b), Some(-sum(|x, y| x * y)));
    }
}

#[test]
fn extreme_elements_have_finite_distances() {
    assert_eq!(Metric::L2.distance(&[f32::MAX], &[f32::MIN]), Some(2.0 * f64::from(f32::MAX)));
    assert_eq!(Metric::Cosine.distance(&[1e-40, 0.0], &[0.0, 1e38]), Some(1.0));
    assert_eq!(Metric::Cosine.distance(&[0.0, 0.0], &[1.0, 2.0]), None);
}

#[test]
fn invalid_text_is_rejected() {
    for text in ["", "1,2", "[1,]", "[,]", "[1 2]", "[[1]]", "[1]x", "[\"1\"]"] {
        assert_eq!(parse(text.as_bytes()), Err(VectorError::InvalidText(text.to_owned())));
    }
    assert_eq!(parse(b"[NaN]"), Err(VectorError::NotANumber));
    assert_eq!(parse(b"[1e39]"), Err(VectorError::OutOfRange));
    assert_eq!(parse(format!("[{}1]", "1,".repeat(DIMENSIONS_MAX)).as_bytes()), Err(VectorError::TooLong));
}
