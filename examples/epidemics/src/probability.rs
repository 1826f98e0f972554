//! Probabilities: as options of the command line, and as random events.

use simulation::random::Stream;

/// Parses a probability.
pub fn parse_probability(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(probability) if (0.0..=1.0).contains(&probability) => Ok(probability),
        _ => Err("expected a probability from 0 to 1, such as 0.7".to_owned()),
    }
}

/// Parses the fraction of messages that are lost. A run that loses all messages would never end.
pub fn parse_loss(text: &str) -> Result<f64, String> {
    match parse_probability(text) {
        Ok(loss) if loss <= 0.99 => Ok(loss),
        _ => Err("expected a fraction from 0 to 0.99, such as 0.25".to_owned()),
    }
}

/// Returns true with this probability.
pub fn happens(probability: f64, stream: &mut Stream) -> bool {
    stream.unit() < probability
}
