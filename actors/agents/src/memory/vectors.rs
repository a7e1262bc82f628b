//! Vector search without an index: a scan of one bit for each dimension, then a ranking by eight bits.

use std::collections::BinaryHeap;

/// The vectors of one space, in 9 bits for each dimension.
#[derive(Default)]
pub struct Vectors {
    dimensions: usize,
    numbers: Vec<i64>,
    signs: Vec<u64>,
    values: Vec<u8>,
    last: i64,
}

/// Scales a vector to signed bytes. Its length does not matter for the cosine.
pub fn quantize(vector: &[f32]) -> Vec<u8> {
    let scale = 127.0 / vector.iter().fold(0.0, |max, it| it.abs().max(max));
    vector.iter().map(|it| (it * scale).round() as i8 as u8).collect()
}

impl Vectors {
    /// Adds a quantized vector.
    pub fn add(&mut self, number: i64, vector: &[u8]) -> Result<(), String> {
        self.check(vector)?;
        (self.dimensions, self.last) = (vector.len(), number);
        self.numbers.push(number);
        self.signs.extend(signs(vector));
        self.values.extend_from_slice(vector);
        Ok(())
    }

    /// Returns the numbers of the vectors with the highest cosine, the best first.
    pub fn nearest(&self, wanted: &[u8], count: usize) -> Result<Vec<i64>, String> {
        self.check(wanted)?;
        // The more vectors there are, the more of them come close by chance in one bit.
        let candidates = scan(
            &self.signs,
            &Vec::from_iter(signs(wanted)),
            (self.count() / 250).max(512).max(count),
        );
        let score = |(_, at): (u32, usize)| {
            let vector = &self.values[at * self.dimensions..][..self.dimensions];
            (dot(vector, wanted) / dot(vector, vector).sqrt().max(1.0), self.numbers[at])
        };
        let mut ranked: Vec<_> = candidates.into_iter().map(score).collect();
        ranked.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        Ok(ranked.into_iter().take(count).map(|it| it.1).collect())
    }

    pub(crate) fn remove(&mut self, number: i64) {
        fn swap_remove<T: Copy>(rows: &mut Vec<T>, at: usize, width: usize) {
            let last = rows.len() - width;
            rows.copy_within(last.., at * width);
            rows.truncate(last);
        }
        if let Some(at) = self.numbers.iter().position(|it| *it == number) {
            self.numbers.swap_remove(at);
            swap_remove(&mut self.signs, at, self.dimensions.div_ceil(64));
            swap_remove(&mut self.values, at, self.dimensions);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.numbers.len()
    }

    pub(crate) fn last(&self) -> i64 {
        self.last
    }

    fn check(&self, vector: &[u8]) -> Result<(), String> {
        match !vector.is_empty() && (self.numbers.is_empty() || vector.len() == self.dimensions) {
            true => Ok(()),
            false => Err(format!(
                "the space has {} dimensions, but the vector has {}",
                self.dimensions,
                vector.len()
            )),
        }
    }
}

fn signs(vector: &[u8]) -> impl Iterator<Item = u64> {
    vector
        .chunks(64)
        .map(|chunk| chunk.iter().fold(0, |bits, it| bits << 1 | u64::from(*it as i8 > 0)))
}

fn dot(a: &[u8], b: &[u8]) -> f32 {
    a.iter()
        .zip(b)
        .map(|(a, b)| i32::from(*a as i8) * i32::from(*b as i8))
        .fold(0, i32::wrapping_add) as f32
}

/// Returns the rows with the fewest differing bits, each with that number.
#[allow(unsafe_code, reason = "the baseline of x86-64 has no instruction that counts bits")]
fn scan(rows: &[u64], wanted: &[u64], count: usize) -> BinaryHeap<(u32, usize)> {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("popcnt") && is_x86_feature_detected!("avx2") {
        #[target_feature(enable = "popcnt,avx2")]
        fn wide(rows: &[u64], wanted: &[u64], count: usize) -> BinaryHeap<(u32, usize)> {
            portable(rows, wanted, count)
        }
        // SAFETY: the processor has both features.
        return unsafe { wide(rows, wanted, count) };
    }
    portable(rows, wanted, count)
}

#[inline(always)]
fn portable(rows: &[u64], wanted: &[u64], count: usize) -> BinaryHeap<(u32, usize)> {
    let (mut best, mut bound) = (BinaryHeap::new(), u32::MAX);
    for (at, row) in rows.chunks_exact(wanted.len()).enumerate() {
        let mut distance = 0_u32;
        for (a, b) in row.iter().zip(wanted) {
            distance = distance.wrapping_add((a ^ b).count_ones());
        }
        if distance < bound {
            best.push((distance, at));
            if best.len() > count {
                bound = best.pop().map_or(bound, |it| it.0);
            }
        }
    }
    best
}
