//! Vectors to search among. As those of a model, they differ in few dimensions, however many they have; unlike those, they
//! form no clusters. Each is made of a point of those few dimensions and has the same angles to the others, so the exact
//! answer to a search costs little, even among a million.

use crate::random::Random;
use quorate_frame::WireValue;
use std::f32::consts::TAU;

/// Dimensions of a point.
pub const FREEDOMS: usize = 24;

/// Turns points into vectors: each coordinate of a point is spread over its own share of the vector's, by these weights.
#[derive(Debug)]
pub struct Space(Vec<f32>);

impl Space {
    /// For vectors of so many dimensions, at least [`FREEDOMS`].
    pub fn new(dimensions: usize, random: &mut Random) -> Self {
        let mut weights = vec![0.0; dimensions];
        for first in 0..FREEDOMS {
            let spread = direction((first..dimensions).step_by(FREEDOMS).len(), random);
            let share = weights.iter_mut().skip(first).step_by(FREEDOMS);
            share.zip(spread).for_each(|(weight, part)| *weight = part);
        }
        Self(weights)
    }

    /// The vector of a point, as it is sent.
    pub fn vector(&self, point: &[f32]) -> WireValue {
        let mut bytes = Vec::with_capacity(self.0.len() * size_of::<f32>());
        for (weight, coordinate) in self.0.iter().zip(point.iter().cycle()) {
            bytes.extend_from_slice(&(weight * coordinate).to_be_bytes());
        }
        WireValue::Bytes(bytes.into())
    }
}

/// A point of length 1.
pub fn point(random: &mut Random) -> Vec<f32> {
    direction(FREEDOMS, random)
}

/// Of length 1, any as likely as any other: its coordinates are drawn from a normal distribution.
fn direction(dimensions: usize, random: &mut Random) -> Vec<f32> {
    let mut uniform = || (random.below(1 << 23) as f32 + 0.5) / 8_388_608.0;
    let normal = |_| (-2.0 * uniform().ln()).sqrt() * (TAU * uniform()).cos();
    let drawn: Vec<f32> = (0..dimensions).map(normal).collect();
    let length = product(&drawn, &drawn).sqrt();
    drawn.iter().map(|coordinate| coordinate / length).collect()
}

/// The dot product: of two points, their cosine.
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
