// Package storage tests what a relay stores, above all the logs of groups, in memory, on disk and in PostgreSQL.
//
// These tests stand apart from the packages that they test, because go mod tidy would otherwise have every importer of those
// packages download Pebble and pgx.
package storage
