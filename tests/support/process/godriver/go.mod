module faunadb/tests/godriver

go 1.27.0

require github.com/fauna/fauna-go/v3 v3.0.0

require github.com/mitchellh/mapstructure v1.5.0 // indirect
