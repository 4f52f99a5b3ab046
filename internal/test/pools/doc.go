// Package pools tests each rule of docs/spec/pools.md through the Go client, at one relay and in a cluster.
// Package letters has the random test.
package pools
