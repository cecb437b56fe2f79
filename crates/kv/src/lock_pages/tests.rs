use proptest::prelude::*;
use tidewater_types::internal::{Shortcut, Shortcuts};

use super::*;

fn small_space(directory: &std::path::Path) -> Arc<LockSpace> {
    Arc::new(LockSpace::new(Some(directory), Shortcuts::default().without(Shortcut::WritesInMemory)))
}

fn entries(map: &PagedMap, start: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    map.scan(start, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        true
    });
    found
}

fn filled(space: &Arc<LockSpace>) -> PagedMap {
    let mut map = PagedMap::new(space);
    (0..2_000_u32).for_each(|key| map.insert(&key.to_be_bytes(), &[7; 20]));
    map
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn a_paged_map_agrees_with_a_map_in_memory(
        steps in prop::collection::vec((0..20u8, 0..300u16, prop_oneof![9 => 0..60usize, 1 => 200..700usize]), 1..600),
    ) {
        let space = small_space(&std::env::temp_dir());
        let (mut map, mut model) = (PagedMap::new(&space), BTreeMap::<Vec<u8>, Vec<u8>>::new());
        let pair = |key: &[u8], value: &[u8]| (key.to_vec(), value.to_vec());
        for (action, number, len) in steps {
            let [key, end] = [number, number + (len % 60) as u16].map(|key| key.to_be_bytes().to_vec());
            prop_assert_eq!(map.get(&key, <[u8]>::to_vec), model.get(&key).cloned());
            let of_model = |entry: Option<(&Vec<u8>, &Vec<u8>)>| entry.map(|(key, value)| pair(key, value));
            prop_assert_eq!(map.floor(&key, pair), of_model(model.range(..=key.clone()).next_back()));
            prop_assert_eq!(map.ceiling(&key, pair), of_model(model.range(key.clone()..).next()));
            match action {
                0 => {
                    map.remove_range(&key, &end);
                    model.retain(|other, _| !(&key..&end).contains(&other));
                }
                1..5 => prop_assert_eq!(map.remove(&key), model.remove(&key).is_some()),
                5..9 => {
                    // Ascending keys, with a repetition and a step back.
                    let numbers = (number..number + (len % 60) as u16).step_by(1 + len % 3).chain([number; 2]);
                    let keys: Vec<_> = numbers.map(|key| key.to_be_bytes().to_vec()).collect();
                    let is_odd = |value: &[u8]| value.len() % 2 == 1;
                    if action < 7 {
                        map.remove_all(&mut keys.iter().map(Vec::as_slice), &is_odd);
                        model.retain(|key, value| !(keys.contains(key) && is_odd(value)));
                    } else {
                        let value = vec![action; len % 20];
                        map.insert_all(&mut keys.iter().map(Vec::as_slice), &value, is_odd);
                        for key in keys {
                            if !model.get(&key).is_some_and(|value| is_odd(value)) {
                                model.insert(key, value.clone());
                            }
                        }
                    }
                }
                _ => {
                    map.insert(&key, &vec![action; len]);
                    model.insert(key, vec![action; len]);
                }
            }
            prop_assert_eq!(map.is_empty(), model.is_empty());
            prop_assert!(space.resident_bytes() < 16 << 10);
        }
        prop_assert_eq!(entries(&map, &[]), Vec::from_iter(model));
        drop(map);
        prop_assert!(space.resident_bytes() == 0 && space.file().is_none());
    }
}

#[test]
fn a_failed_write_loses_nothing_and_is_reported_until_it_succeeds() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("missing");
    let space = small_space(&directory);
    let map = filled(&space);
    assert!(space.has_failed() && map.make_room().is_err());
    std::fs::create_dir(&directory).unwrap();
    map.make_room().unwrap();
    assert!(!space.has_failed() && space.resident_bytes() < 4 << 10);
    assert_eq!(entries(&map, &[]).len(), 2_000);
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0, "the file has no name");
}

#[test]
fn a_failed_read_is_noted_as_a_loss() {
    let space = small_space(&std::env::temp_dir());
    let map = filled(&space);
    assert!(!map.has_lost());
    space.file().unwrap().as_std().set_len(0).unwrap();
    assert!(entries(&map, &[]).len() < 2_000 && map.has_lost());
}
