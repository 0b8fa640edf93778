//! Generates vectors for nearest neighbour search. Like embeddings, they have a low intrinsic
//! dimension; unlike embeddings, they form no clusters. Each vector is derived from a low-dimensional
//! point in a way that preserves angles, so the exact search result is cheap to compute even for a
//! million vectors.

use quorate_frame::WireValue;
use quorate_random::Random;
use std::f32::consts::TAU;

/// The number of dimensions of a point.
pub const POINT_DIMENSIONS: usize = 24;

/// Embeds points as vectors. These weights spread each coordinate of a point over its own subset of the
/// vector's dimensions.
#[derive(Debug)]
pub struct Space(Vec<f32>);

impl Space {
    /// Creates an embedding into `dimensions` dimensions, which must be at least [`POINT_DIMENSIONS`].
    pub fn new(dimensions: usize, random: &mut Random) -> Self {
        let mut weights = vec![0.0; dimensions];
        for first in 0..POINT_DIMENSIONS {
            let spread = direction((first..dimensions).step_by(POINT_DIMENSIONS).len(), random);
            let share = weights.iter_mut().skip(first).step_by(POINT_DIMENSIONS);
            share.zip(spread).for_each(|(weight, part)| *weight = part);
        }
        Self(weights)
    }

    /// Returns the vector of a point as a bind value.
    pub fn vector(&self, point: &[f32]) -> WireValue {
        let mut bytes = Vec::with_capacity(self.0.len() * size_of::<f32>());
        for (weight, coordinate) in self.0.iter().zip(point.iter().cycle()) {
            bytes.extend_from_slice(&(weight * coordinate).to_be_bytes());
        }
        WireValue::Bytes(bytes.into())
    }
}

/// Returns a random point of length 1.
pub fn point(random: &mut Random) -> Vec<f32> {
    direction(POINT_DIMENSIONS, random)
}

/// Returns a uniformly distributed unit vector, by normalizing coordinates drawn from a normal
/// distribution.
fn direction(dimensions: usize, random: &mut Random) -> Vec<f32> {
    let mut uniform = || (random.below(1 << 23) as f32 + 0.5) / 8_388_608.0;
    let normal = |_| (-2.0 * uniform().ln()).sqrt() * (TAU * uniform()).cos();
    let drawn: Vec<f32> = (0..dimensions).map(normal).collect();
    let length = product(&drawn, &drawn).sqrt();
    drawn.iter().map(|coordinate| coordinate / length).collect()
}

/// Returns the dot product. For two points, this is their cosine similarity.
pub fn product(one: &[f32], other: &[f32]) -> f32 {
    one.iter().zip(other).map(|(one, other)| one * other).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vectors_have_the_angles_of_their_points() {
        let mut random = Random::new(0);
        let space = Space::new(128, &mut random);
        let sent = |point: &[f32]| -> Vec<f32> {
            let WireValue::Bytes(bytes) = space.vector(point) else {
                panic!("no bytes");
            };
            bytes
                .as_chunks()
                .0
                .iter()
                .copied()
                .map(f32::from_be_bytes)
                .collect()
        };
        let (one, other) = (point(&mut random), point(&mut random));
        assert_eq!(sent(&one).len(), 128);
        assert!((product(&sent(&one), &sent(&one)) - 1.0).abs() < 1e-6);
        assert!((product(&sent(&one), &sent(&other)) - product(&one, &other)).abs() < 1e-6);
    }
}
