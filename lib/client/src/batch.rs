//! Cuts a list of writes into batches that each fit into one request.

/// Returns the longest possible batches with at most `operations_max` operations and `bytes_max`
/// bytes. `size` returns both numbers for an item. An item that exceeds a limit is sent alone.
pub fn batches<T>(
    mut items: &[T],
    operations_max: usize,
    bytes_max: usize,
    size: fn(&T) -> (usize, usize),
) -> Vec<&[T]> {
    let mut all = Vec::new();
    while !items.is_empty() {
        let (mut operations, mut bytes) = (0, 0);
        let fitting = items.iter().map(size).take_while(|(more_operations, more_bytes)| {
            operations += *more_operations;
            bytes += *more_bytes;
            operations <= operations_max && bytes <= bytes_max
        });
        let (batch, rest) = items.split_at(fitting.count().max(1));
        all.push(batch);
        items = rest;
    }
    all
}

#[cfg(test)]
mod tests {
    #[test]
    fn batches_end_at_either_limit_and_large_items_are_alone() {
        let sizes: [usize; 8] = [1, 1, 1, 1, 9, 11, 5, 6];
        let found = super::batches(&sizes, 3, 10, |bytes| (1, *bytes));
        let lengths: Vec<usize> = found.iter().map(|batch| batch.len()).collect();
        assert_eq!(lengths, [3, 2, 1, 1, 1]);
    }
}
