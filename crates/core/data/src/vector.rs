//! Vectors of floats: how near two are, exactly and from a copy in eight bits a dimension; and the centres that sort them into lists.
//!
//! # Invariants
//!
//! * **VE1** What `Probe::at_most` makes of a vector's short copy is never less than its exact closeness.

use bytes::Bytes;

/// What makes vectors near.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Similarity {
    /// A small angle. A vector of zeros is at right angles to all.
    Cosine = 0,
    /// A small distance.
    Euclidean = 1,
    /// A large product.
    DotProduct = 2,
}

/// How near a vector is to the one that is looked for: the larger, the nearer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Closeness(pub u64);

impl Closeness {
    /// What is no number is farther than all.
    fn of(number: f64) -> Self {
        let bits = (number + 0.0).to_bits();
        Self(match bits >> 63 {
            _ if number.is_nan() => 0,
            0 => bits | 1 << 63,
            _ => !bits,
        })
    }
}

/// Before the dimensions of a short copy: its scale, how far it is from the vector, and the vector's length.
const HEAD_BYTES: usize = 12;
/// For what the rounding of those three may hide.
const SLACK: f64 = 1e-6;

/// The numbers of a vector; of length one where only its direction counts.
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

/// Numbers as multiples of a scale, at most `steps` of it: the scale, the multiples, and how far that is from them.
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

fn shorten(numbers: &[f64], out: &mut Vec<u8>) {
    let (scale, multiples, error) = rounded(numbers, i8::MAX.into());
    let length = length(numbers.iter().copied());
    for number in [scale, error as f32, length as f32] {
        out.extend(number.to_be_bytes());
    }
    out.extend(multiples.iter().map(|multiple| *multiple as u8));
}

/// Scale, error and length of a short copy, and its dimensions.
fn open(short: &[u8]) -> ([f64; 3], &[u8]) {
    let (head, multiples) = short.split_at_checked(HEAD_BYTES).unwrap_or_default();
    let number = |at: usize| {
        let bytes = head.as_chunks().0.get(at);
        bytes.map_or(f64::NAN, |bytes| f32::from_be_bytes(*bytes).into())
    };
    (std::array::from_fn(number), multiples)
}

fn lengthened(short: &[u8]) -> Vec<f64> {
    let ([scale, ..], multiples) = open(short);
    let number = |multiple: &u8| scale * f64::from(*multiple as i8);
    multiples.iter().map(number).collect()
}

/// A vector that others are compared with.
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
    /// Of a vector as clients send it.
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

    /// How near a vector is.
    pub fn closeness(&self, wire: &[u8]) -> Closeness {
        let other = numbers(wire, self.similarity);
        let pairs = self.numbers.iter().zip(&other);
        Closeness::of(match self.similarity {
            Similarity::Euclidean => -pairs.map(|(a, b)| (a - b) * (a - b)).sum::<f64>(),
            Similarity::Cosine | Similarity::DotProduct => pairs.map(|(a, b)| a * b).sum(),
        })
    }

    /// How near the vector of a short copy can be (**VE1**).
    pub(crate) fn at_most(&self, short: &[u8]) -> Closeness {
        let ([_, error, length], _) = open(short);
        let unknown = self.length * error + self.error * (length + error);
        let slack = SLACK * (self.length + length).powi(2);
        let most = self.about(short, self.similarity) + 2.0 * slack;
        let most = match self.similarity {
            Similarity::Euclidean => most + 2.0 * unknown,
            Similarity::Cosine | Similarity::DotProduct => most + unknown,
        };
        Closeness::of(if most.is_finite() {
            most
        } else {
            f64::INFINITY
        })
    }

    fn about(&self, short: &[u8], similarity: Similarity) -> f64 {
        let ([scale, _, length], multiples) = open(short);
        let product = self.scale * scale * product(&self.multiples, multiples) as f64;
        match similarity {
            Similarity::Euclidean => 2.0 * product - self.length * self.length - length * length,
            Similarity::Cosine | Similarity::DotProduct => product,
        }
    }

    /// Its own short copy.
    pub(crate) fn shorten(&self, out: &mut Vec<u8>) {
        shorten(&self.numbers, out);
    }
}

fn product(long: &[i16], short: &[u8]) -> i64 {
    // So many products fit 32 bits, which processors add up side by side.
    const AT_ONCE: usize = 512;
    let of_chunk = |(long, short): (&[i16], &[u8])| {
        let pairs = long.iter().zip(short);
        let products = pairs.map(|(a, b)| i32::from(*a).wrapping_mul(i32::from(*b as i8)));
        i64::from(products.fold(0, i32::wrapping_add))
    };
    let chunks = long.chunks(AT_ONCE).zip(short.chunks(AT_ONCE));
    chunks.map(of_chunk).sum()
}

/// Short copies of the vectors that lists are gathered around. Without any there is one list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Centres(pub Bytes);

impl Centres {
    fn each(&self, probe: &Probe) -> impl Iterator<Item = (u16, &[u8])> {
        (0..=u16::MAX).zip(self.0.chunks_exact(HEAD_BYTES + probe.numbers.len()))
    }

    /// The list that a vector belongs to.
    pub(crate) fn list_of(&self, vector: &Probe) -> u16 {
        let near = |centre| Closeness::of(vector.about(centre, Similarity::Euclidean));
        let nearest = self.each(vector).max_by_key(|(_, centre)| near(centre));
        nearest.map_or(0, |(list, _)| list)
    }

    /// All lists, the most promising first.
    pub(crate) fn lists_for(&self, probe: &Probe) -> Vec<u16> {
        let near = |centre| Closeness::of(probe.about(centre, probe.similarity));
        let lists = self.each(probe).map(|(list, centre)| (near(centre), list));
        let mut lists: Vec<_> = lists.collect();
        lists.sort_unstable();
        if lists.is_empty() {
            return vec![0];
        }
        lists.into_iter().rev().map(|(_, list)| list).collect()
    }
}

/// Evenly spread short copies of however many vectors, to find centres among.
#[derive(Debug, Default)]
pub struct Sample {
    shorts: Vec<Vec<u8>>,
    seen: u64,
    /// How often every second one was let go.
    halved: u32,
}

impl Sample {
    const BYTES_MAX: usize = 32 << 20;
    const CENTRES_MAX: usize = 4_096;
    const CENTRES_BYTES_MAX: usize = 8 << 20;
    /// Vectors that are looked at for each centre.
    const PER_CENTRE: usize = 40;
    const ROUNDS: usize = 8;

    /// Takes the value of an entry of a vector index.
    pub fn offer(&mut self, short: &[u8]) {
        let is_taken = self.seen.trailing_zeros() >= self.halved;
        self.seen += 1;
        if !is_taken || !open(short).0.iter().all(|number| number.is_finite()) {
            return;
        }
        self.shorts.push(short.to_vec());
        if self.shorts.len() * (short.len() + 64) > Self::BYTES_MAX {
            let all = std::mem::take(&mut self.shorts).into_iter();
            self.shorts = all.step_by(2).collect();
            self.halved += 1;
        }
    }

    /// As many centres as the root of the number of vectors, by k-means. `goes_on` is asked every few milliseconds.
    pub fn centres<E>(
        &self,
        similarity: Similarity,
        mut goes_on: impl FnMut() -> Result<(), E>,
    ) -> Result<Centres, E> {
        let width = self.shorts.first().map_or(HEAD_BYTES, Vec::len);
        let count = (self.seen.isqrt() as usize)
            .min(Self::CENTRES_MAX)
            .min(Self::CENTRES_BYTES_MAX / width)
            .min(self.shorts.len() / 4);
        let spread = |count: usize| {
            let count = count.min(self.shorts.len());
            (0..count).filter_map(move |at| self.shorts.get(at * self.shorts.len() / count))
        };
        let mut centres = Centres(spread(count).flatten().copied().collect());
        for _ in 0..Self::ROUNDS {
            let mut sums = vec![(vec![0.0_f64; width - HEAD_BYTES], 0.0); count];
            for (at, short) in spread(count * Self::PER_CENTRE).enumerate() {
                if at % 64 == 0 {
                    goes_on()?;
                }
                let vector = Probe::of(lengthened(short), similarity);
                if let Some((sum, members)) = sums.get_mut(usize::from(centres.list_of(&vector))) {
                    let pairs = sum.iter_mut().zip(&vector.numbers);
                    pairs.for_each(|(sum, number)| *sum += number);
                    *members += 1.0;
                }
            }
            let mut moved = Vec::with_capacity(centres.0.len());
            for (sum, members) in sums.into_iter().filter(|(_, members)| *members > 0.0) {
                let mean = sum.iter().map(|sum| sum / members).collect();
                shorten(&normalized(mean, similarity), &mut moved);
            }
            centres = Centres(moved.into());
        }
        Ok(centres)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn wire(floats: &[f32]) -> Vec<u8> {
        floats.iter().flat_map(|one| one.to_be_bytes()).collect()
    }

    fn short(floats: &[f32], similarity: Similarity) -> Vec<u8> {
        let mut short = Vec::new();
        Probe::new(&wire(floats), similarity).shorten(&mut short);
        short
    }

    proptest! {
        #[test]
        fn a_short_copy_never_promises_too_little(
            pairs in prop_oneof![
                proptest::collection::vec((-2f32..2.0, -2f32..2.0), 1..700),
                proptest::collection::vec((999f32..1001.0, 999f32..1001.0), 1..9),
                proptest::collection::vec((proptest::num::f32::NORMAL, proptest::num::f32::ANY), 1..4),
            ],
        ) {
            let (wanted, other): (Vec<f32>, Vec<f32>) = pairs.into_iter().unzip();
            for similarity in [Similarity::Cosine, Similarity::Euclidean, Similarity::DotProduct] {
                let probe = Probe::new(&wire(&wanted), similarity);
                let most = probe.at_most(&short(&other, similarity));
                prop_assert!(most >= probe.closeness(&wire(&other)), "VE1 {:?}", similarity);
            }
        }
    }

    #[test]
    fn vectors_that_lie_together_get_into_the_lists_that_are_read_first() {
        let vector = |number: u16| {
            let (heap, within) = (f32::from(number % 7), f32::from(number) / 1e3);
            [heap * 10.0 + within, 50.0 - heap * 3.0, within]
        };
        let similarity = Similarity::Euclidean;
        let mut sample = Sample::default();
        (0..900).for_each(|number| sample.offer(&short(&vector(number), similarity)));
        let centres = sample.centres(similarity, || Ok::<_, ()>(())).unwrap();
        let probe = |number| Probe::new(&wire(&vector(number)), similarity);
        let first = centres.lists_for(&probe(0))[0];
        assert_eq!(centres.list_of(&probe(0)), first);
        let mut others = (0..900).filter(|number| number % 7 != 0);
        assert!(others.all(|number| centres.list_of(&probe(number)) != first));
    }
}
