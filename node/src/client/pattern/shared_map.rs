//! An ordered map whose copies share their memory. Copying it, changing the copy and comparing the two cost little more than the change.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// A change copies one page and the list of pages.
const MAX_PAGE: usize = 256;

/// In order, and never empty.
type Page<K, V> = Arc<Vec<(K, V)>>;

#[derive(Clone)]
pub(super) struct SharedMap<K, V> {
    pages: Arc<Vec<Page<K, V>>>,
    len: usize,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap { pages: Arc::default(), len: 0 }
    }
}

impl<K: Ord + Clone, V: PartialEq + Clone> SharedMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The page of a key, and its place there or the one at which it belongs.
    fn find(&self, key: &K) -> (usize, Result<usize, usize>) {
        let page = self.pages.partition_point(|page| page[0].0 <= *key).saturating_sub(1);
        (page, self.pages.get(page).map_or(Err(0), |page| page.binary_search_by(|(known, _)| known.cmp(key))))
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        let (page, at) = self.find(key);
        Some(&self.pages.get(page)?[at.ok()?].1)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let (number, at) = self.find(&key);
        if at.is_ok_and(|at| self.pages[number][at].1 == value) {
            return;
        }
        self.len += usize::from(at.is_err());
        let pages = Arc::make_mut(&mut self.pages);
        let Some(page) = pages.get_mut(number).map(Arc::make_mut) else {
            return pages.push(Arc::new(vec![(key, value)]));
        };
        match at {
            Ok(at) => page[at].1 = value,
            Err(at) => page.insert(at, (key, value)),
        }
        if page.len() > MAX_PAGE {
            let later = page.split_off(MAX_PAGE / 2);
            page.shrink_to_fit();
            pages.insert(number + 1, Arc::new(later));
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        let (number, Ok(at)) = self.find(key) else { return };
        self.len -= 1;
        let pages = Arc::make_mut(&mut self.pages);
        Arc::make_mut(&mut pages[number]).remove(at);
        if pages[number].is_empty() {
            pages.remove(number);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.pages.iter().flat_map(|page| page.iter())
    }

    /// The entries from `key` on.
    pub(super) fn from(&self, key: &K) -> impl Iterator<Item = &(K, V)> + use<'_, K, V> {
        let (page, Ok(at) | Err(at)) = self.find(key);
        self.pages[page..].iter().flat_map(|page| page.iter()).skip(at)
    }

    /// The entries that differ, in order: as they are in `earlier`, and as they are here.
    pub(super) fn changes<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = [Option<&'a (K, V)>; 2]> {
        let mut sides = [earlier, self].map(|map| Rest { entries: &[], pages: &map.pages });
        std::iter::from_fn(move || {
            loop {
                let [old, new] = &mut sides;
                while let ([], [], [a, old_pages @ ..], [b, new_pages @ ..]) =
                    (old.entries, new.entries, old.pages, new.pages)
                    && Arc::ptr_eq(a, b)
                {
                    (old.pages, new.pages) = (old_pages, new_pages);
                }
                let pair = match (old.peek(), new.peek()) {
                    (None, None) => return None,
                    (Some(a), Some(b)) => match a.0.cmp(&b.0) {
                        Ordering::Less => [old.next(), None],
                        Ordering::Equal => [old.next(), new.next()],
                        Ordering::Greater => [None, new.next()],
                    },
                    _ => [old.next(), new.next()],
                };
                if pair[0] != pair[1] {
                    return Some(pair);
                }
            }
        })
    }
}

/// The part of a map that a comparison has not reached.
struct Rest<'a, K, V> {
    entries: &'a [(K, V)],
    pages: &'a [Page<K, V>],
}

impl<'a, K, V> Rest<'a, K, V> {
    fn peek(&self) -> Option<&'a (K, V)> {
        self.entries.first().or_else(|| self.pages.first()?.first())
    }

    fn next(&mut self) -> Option<&'a (K, V)> {
        if self.entries.is_empty() {
            self.entries = self.pages.split_off_first()?;
        }
        self.entries.split_off_first()
    }
}

impl<K: Ord + Clone, V: PartialEq + Clone> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.changes(other).next().is_none()
    }
}

impl<K: Ord + Clone, V: Eq + Clone> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map()
            .entries(self.pages.iter().flat_map(|page| page.iter()).map(|(key, value)| (key, value)))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;

    #[test]
    fn it_and_its_copies_behave_as_ordinary_maps() {
        let (mut random, mut map, mut model) =
            (fastrand::Rng::with_seed(1), SharedMap::default(), BTreeMap::new());
        for round in 0..120 {
            let (earlier, earlier_model) = (map.clone(), model.clone());
            for _ in 0..random.usize(..200) {
                let (key, value) = (random.u16(..1500), random.u8(..3));
                if round % 60 < 30 {
                    map.insert(key, value);
                    model.insert(key, value);
                } else if let Some(key) = model.range(key..).chain(&model).next().map(|(key, _)| *key) {
                    map.remove(&key);
                    model.remove(&key);
                }
            }
            let (key, pairs) = (random.u16(..1500), |(key, value): (&u16, &u8)| (*key, *value));
            assert!(map.iter().copied().eq(model.iter().map(pairs)) && map.len() == model.len());
            assert!(
                map.from(&key).copied().eq(model.range(key..).map(pairs)) && map.get(&key) == model.get(&key)
            );
            let keys: BTreeSet<_> = model.keys().chain(earlier_model.keys()).collect();
            let expected = keys
                .into_iter()
                .map(|key| [&earlier_model, &model].map(|it| it.get_key_value(key).map(pairs)));
            let changes = map.changes(&earlier).map(|pair| pair.map(Option::<&_>::copied));
            assert!(changes.eq(expected.filter(|[old, new]| old != new)));
            assert_eq!(map == earlier, model == earlier_model);
        }
    }

    #[test]
    fn a_comparison_visits_only_the_pages_that_have_changed() {
        static COMPARED: AtomicUsize = AtomicUsize::new(0);
        #[derive(Clone)]
        struct Counted;
        impl PartialEq for Counted {
            fn eq(&self, _: &Counted) -> bool {
                COMPARED.fetch_add(1, Relaxed);
                true
            }
        }
        let mut map = SharedMap::default();
        (0..20_000).for_each(|key| map.insert(2 * key, Counted));
        let earlier = map.clone();
        (1000..1200).for_each(|key| map.insert(2 * key + 1, Counted));
        map.remove(&30_000);
        assert_eq!(map.changes(&earlier).count(), 201);
        assert!(COMPARED.load(Relaxed) < 3 * MAX_PAGE);
    }
}
