// Package strictjson compares the JSON scanner of package frame with go-json-experiment.
//
// The test stands apart from frame, because go mod tidy would otherwise have every importer of frame download that module.
package strictjson
