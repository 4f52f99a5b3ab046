// Package storage has the tests of the relay that need a store on disk or in PostgreSQL, and all tests of groups' logs.
//
// These tests stand apart from the packages that they test, because go mod tidy would otherwise have every importer of those
// packages download Pebble and pgx.
package storage
