"""The Fauna v10 wire formats: request bodies, tagged and decorated values, and event cursors."""
