"""Dead letters: their headers, and how `ottla dlt` reads and retries them."""
