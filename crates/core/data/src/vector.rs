//! Vector search primitives: exact similarity scores, score bounds from vectors quantized to 8 bits per dimension, and
//! the k-means centroids that assign vectors to inverted lists.
//!
//! # Invariants
//!
//! * **VE1** The bound that `Probe::at_most` computes from a quantized vector is never less than its exact score.

use bytes::Bytes;

/// A similarity function for vectors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Similarity {
    /// Cosine similarity, which is undefined for the zero vector.
    Cosine = 0,
    /// Euclidean distance: smaller is nearer.
    Euclidean = 1,
    /// The dot product: larger is nearer.
    DotProduct = 2,
}

impl Similarity {
    /// Returns whether the similarity to a vector is defined. Searches ignore the rows with other vectors.
    pub(crate) fn is_defined_for(self, wire: &[u8]) -> bool {
        let mut numbers = wire
            .as_chunks()
            .0
            .iter()
            .map(|bytes| f32::from_be_bytes(*bytes));
        numbers.clone().all(f32::is_finite)
            && (self != Self::Cosine || numbers.any(|number| number != 0.0))
    }
}

/// The similarity score of a vector to the query vector, as a sortable integer. Larger is nearer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimilarityScore(pub u64);

impl SimilarityScore {
    /// Converts a float, preserving its order. NaN gets the lowest score.
    fn of(number: f64) -> Self {
        let bits = (number + 0.0).to_bits();
        Self(match bits >> 63 {
            _ if number.is_nan() => 0,
            0 => bits | 1 << 63,
            _ => !bits,
        })
    }
}

/// The header size of a quantized vector: the scale, the quantization error and the vector's length.
const HEAD_BYTES: usize = 12;
/// A margin for the rounding errors of the three header values.
const SLACK: f64 = 1e-6;

/// Decodes a vector. For cosine similarity, normalizes it to unit length.
fn numbers(wire: &[u8], similarity: Similarity) -> Vec<f64> {
    let floats = wire.as_chunks().0.iter();
    let numbers = floats.map(|bytes| f64::from(f32::from_be_bytes(*bytes)));
    normalized(numbers.collect(), similarity)
}

fn normalized(mut numbers: Vec<f64>, similarity: Similarity) -> Vec<f64> {
    let length = length(numbers.iter().copied());
    if similarity == Similarity::Cosine && length != 0.0 {
        for number in &mut numbers {
            *number /= length;
        }
    }
    numbers
}

fn length(numbers: impl Iterator<Item = f64>) -> f64 {
    numbers.map(|number| number * number).sum::<f64>().sqrt()
}

/// Rounds the components to multiples of a scale, with a magnitude of at most `steps`. Returns the scale, the multiples
/// and the length of the error vector.
fn rounded(numbers: &[f64], steps: i16) -> (f32, Vec<i16>, f64) {
    let largest = numbers.iter().fold(0.0, |most, one| one.abs().max(most));
    let scale = (largest / f64::from(steps)) as f32;
    let step = |number: &f64| {
        let exact = number / f64::from(scale);
        ((exact + 0.5_f64.copysign(exact)) as i16).clamp(-steps, steps)
    };
    let multiples: Vec<i16> = numbers.iter().map(step).collect();
    let pairs = numbers.iter().zip(&multiples);
    let missed = pairs.map(|(number, multiple)| number - f64::from(scale) * f64::from(*multiple));
    let error = length(missed);
    (scale, multiples, error)
}

fn quantize(numbers: &[f64], out: &mut Vec<u8>) {
    let (scale, multiples, error) = rounded(numbers, i8::MAX.into());
    let length = length(numbers.iter().copied());
    for number in [scale, error as f32, length as f32] {
        out.extend(number.to_be_bytes());
    }
    out.extend(multiples.iter().map(|multiple| *multiple as u8));
}

/// Returns the scale, error and length of a quantized vector, and its components.
fn open(quantized: &[u8]) -> ([f64; 3], &[u8]) {
    let (head, multiples) = quantized.split_at_checked(HEAD_BYTES).unwrap_or_default();
    let number = |at: usize| {
        let bytes = head.as_chunks().0.get(at);
        bytes.map_or(f64::NAN, |bytes| f32::from_be_bytes(*bytes).into())
    };
    (std::array::from_fn(number), multiples)
}

fn dequantize(quantized: &[u8]) -> Vec<f64> {
    let ([scale, ..], multiples) = open(quantized);
    let number = |multiple: &u8| scale * f64::from(*multiple as i8);
    multiples.iter().map(number).collect()
}

/// A query vector, prepared for comparison with other vectors.
#[derive(Debug, Clone)]
pub struct Probe {
    similarity: Similarity,
    numbers: Vec<f64>,
    length: f64,
    scale: f64,
    multiples: Vec<i16>,
    error: f64,
}

impl Probe {
    /// Creates a probe from a vector in the native protocol's encoding.
    pub fn new(wire: &[u8], similarity: Similarity) -> Self {
        Self::of(numbers(wire, similarity), similarity)
    }

    fn of(numbers: Vec<f64>, similarity: Similarity) -> Self {
        let (scale, multiples, error) = rounded(&numbers, i16::MAX);
        Self {
            similarity,
            length: length(numbers.iter().copied()),
            scale: scale.into(),
            numbers,
            multiples,
            error,
        }
    }

    /// Returns the exact score of a vector.
    pub fn score(&self, wire: &[u8]) -> SimilarityScore {
        let other = numbers(wire, self.similarity);
        let pairs = self.numbers.iter().zip(&other);
        SimilarityScore::of(match self.similarity {
            Similarity::Euclidean => -pairs.map(|(a, b)| (a - b) * (a - b)).sum::<f64>(),
            Similarity::Cosine | Similarity::DotProduct => pairs.map(|(a, b)| a * b).sum(),
        })
    }

    /// Like [`Similarity::is_defined_for`], given the quantized form.
    pub(crate) fn can_score(&self, quantized: &[u8]) -> bool {
        // The length of a finite vector can overflow, but its quantization error is always a number.
        let ([_, error, length], _) = open(quantized);
        !error.is_nan() && (self.similarity != Similarity::Cosine || length != 0.0)
    }

    /// Returns an upper bound on the score of a vector, given its quantized form (**VE1**).
    pub(crate) fn at_most(&self, quantized: &[u8]) -> SimilarityScore {
        let ([_, error, length], _) = open(quantized);
        let unknown = self.length * error + self.error * (length + error);
        let slack = SLACK * (self.length + length).powi(2);
        let most = self.approximate_score(quantized, self.similarity) + 2.0 * slack;
        let most = match self.similarity {
            Similarity::Euclidean => most + 2.0 * unknown,
            Similarity::Cosine | Similarity::DotProduct => most + unknown,
        };
        SimilarityScore::of(if most.is_finite() {
            most
        } else {
            f64::INFINITY
        })
    }

    fn approximate_score(&self, quantized: &[u8], similarity: Similarity) -> f64 {
        let ([scale, _, length], multiples) = open(quantized);
        let product = self.scale * scale * product(&self.multiples, multiples) as f64;
        match similarity {
            Similarity::Euclidean => 2.0 * product - self.length * self.length - length * length,
            Similarity::Cosine | Similarity::DotProduct => product,
        }
    }

    /// Appends the quantized form of this vector.
    pub(crate) fn quantize(&self, out: &mut Vec<u8>) {
        quantize(&self.numbers, out);
    }
}

fn product(long: &[i16], quantized: &[u8]) -> i64 {
    // The sum of this many products fits into 32 bits, which allows SIMD addition.
    const CHUNK_LEN: usize = 512;
    let of_chunk = |(long, quantized): (&[i16], &[u8])| {
        let pairs = long.iter().zip(quantized);
        let products = pairs.map(|(a, b)| i32::from(*a).wrapping_mul(i32::from(*b as i8)));
        i64::from(products.fold(0, i32::wrapping_add))
    };
    let chunks = long.chunks(CHUNK_LEN).zip(quantized.chunks(CHUNK_LEN));
    chunks.map(of_chunk).sum()
}

/// The quantized centroids of an index's inverted lists. Without centroids there is a single list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Centroids(pub Bytes);

impl Centroids {
    fn each(&self, probe: &Probe) -> impl Iterator<Item = (u16, &[u8])> {
        (0..=u16::MAX).zip(self.0.chunks_exact(HEAD_BYTES + probe.numbers.len()))
    }

    /// Returns the list whose centroid is nearest to the vector.
    pub(crate) fn list_of(&self, vector: &Probe) -> u16 {
        let near = |centroid| {
            SimilarityScore::of(vector.approximate_score(centroid, Similarity::Euclidean))
        };
        let nearest = self.each(vector).max_by_key(|(_, centroid)| near(centroid));
        nearest.map_or(0, |(list, _)| list)
    }

    /// Returns all lists, in descending order of their centroid's score.
    pub(crate) fn lists_for(&self, probe: &Probe) -> Vec<u16> {
        let near =
            |centroid| SimilarityScore::of(probe.approximate_score(centroid, probe.similarity));
        let lists = self
            .each(probe)
            .map(|(list, centroid)| (near(centroid), list));
        let mut lists: Vec<_> = lists.collect();
        lists.sort_unstable();
        if lists.is_empty() {
            return vec![0];
        }
        lists.into_iter().rev().map(|(_, list)| list).collect()
    }
}

/// A bounded, evenly spaced sample of quantized vectors, for training centroids.
#[derive(Debug, Default)]
pub struct Sample {
    vectors: Vec<Vec<u8>>,
    seen: u64,
    /// The number of times that the sample was halved.
    halved: u32,
}

impl Sample {
    const BYTES_MAX: usize = 32 << 20;
    const CENTROIDS_MAX: usize = 4_096;
    const CENTROIDS_BYTES_MAX: usize = 8 << 20;
    /// The number of training vectors per centroid.
    const SAMPLES_PER_CENTROID: usize = 40;
    const ROUNDS: usize = 8;

    /// Offers a quantized vector, which is the value of a vector index entry.
    pub fn offer(&mut self, quantized: &[u8]) {
        let is_taken = self.seen.trailing_zeros() >= self.halved;
        self.seen += 1;
        if !is_taken || !open(quantized).0.iter().all(|number| number.is_finite()) {
            return;
        }
        self.vectors.push(quantized.to_vec());
        if self.vectors.len() * (quantized.len() + 64) > Self::BYTES_MAX {
            let all = std::mem::take(&mut self.vectors).into_iter();
            self.vectors = all.step_by(2).collect();
            self.halved += 1;
        }
    }

    /// Trains centroids with k-means. Their number is about twice the square root of the number of vectors.
    /// `check_cancelled` is called every few milliseconds and can cancel the training.
    pub fn centroids<E>(
        &self,
        similarity: Similarity,
        mut check_cancelled: impl FnMut() -> Result<(), E>,
    ) -> Result<Centroids, E> {
        let width = self.vectors.first().map_or(HEAD_BYTES, Vec::len);
        let count = (2 * self.seen.isqrt() as usize)
            .min(Self::CENTROIDS_MAX)
            .min(Self::CENTROIDS_BYTES_MAX / width)
            .min(self.vectors.len() / 4);
        let spread = |count: usize| {
            let count = count.min(self.vectors.len());
            (0..count).filter_map(move |at| self.vectors.get(at * self.vectors.len() / count))
        };
        let mut centroids = Centroids(spread(count).flatten().copied().collect());
        for _ in 0..Self::ROUNDS {
            let mut sums = vec![(vec![0.0_f64; width - HEAD_BYTES], 0.0); count];
            for (at, quantized) in spread(count * Self::SAMPLES_PER_CENTROID).enumerate() {
                if at % 64 == 0 {
                    check_cancelled()?;
                }
                let vector = Probe::of(dequantize(quantized), similarity);
                if let Some((sum, members)) = sums.get_mut(usize::from(centroids.list_of(&vector)))
                {
                    let pairs = sum.iter_mut().zip(&vector.numbers);
                    pairs.for_each(|(sum, number)| *sum += number);
                    *members += 1.0;
                }
            }
            let mut moved = Vec::with_capacity(centroids.0.len());
            for (sum, members) in sums.into_iter().filter(|(_, members)| *members > 0.0) {
                let mean = sum.iter().map(|sum| sum / members).collect();
                quantize(&normalized(mean, similarity), &mut moved);
            }
            centroids = Centroids(moved.into());
        }
        Ok(centroids)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn wire(floats: &[f32]) -> Vec<u8> {
        floats.iter().flat_map(|one| one.to_be_bytes()).collect()
    }

    fn quantized(floats: &[f32], similarity: Similarity) -> Vec<u8> {
        let mut quantized = Vec::new();
        Probe::new(&wire(floats), similarity).quantize(&mut quantized);
        quantized
    }

    proptest! {
        #[test]
        fn quantized_bound_is_at_least_the_exact_score(
            pairs in prop_oneof![
                proptest::collection::vec((-2f32..2.0, -2f32..2.0), 1..700),
                proptest::collection::vec((999f32..1001.0, 999f32..1001.0), 1..9),
                proptest::collection::vec((proptest::num::f32::NORMAL, proptest::num::f32::ANY), 1..4),
            ],
        ) {
            let (wanted, other): (Vec<f32>, Vec<f32>) = pairs.into_iter().unzip();
            for similarity in [Similarity::Cosine, Similarity::Euclidean, Similarity::DotProduct] {
                let probe = Probe::new(&wire(&wanted), similarity);
                let most = probe.at_most(&quantized(&other, similarity));
                prop_assert!(most >= probe.score(&wire(&other)), "VE1 {:?}", similarity);
            }
        }
    }

    #[test]
    fn query_probes_the_list_of_its_own_cluster_first() {
        let vector = |number: u16| {
            let (heap, within) = (f32::from(number % 7), f32::from(number) / 1e3);
            [heap * 10.0 + within, 50.0 - heap * 3.0, within]
        };
        let similarity = Similarity::Euclidean;
        let mut sample = Sample::default();
        (0..900).for_each(|number| sample.offer(&quantized(&vector(number), similarity)));
        let centroids = sample.centroids(similarity, || Ok::<_, ()>(())).unwrap();
        let probe = |number| Probe::new(&wire(&vector(number)), similarity);
        let first = centroids.lists_for(&probe(0))[0];
        assert_eq!(centroids.list_of(&probe(0)), first);
        let mut others = (0..900).filter(|number| number % 7 != 0);
        assert!(others.all(|number| centroids.list_of(&probe(number)) != first));
    }
}
