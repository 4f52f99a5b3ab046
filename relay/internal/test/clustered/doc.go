// Package clustered tests relay/internal/clustered through the API of package relay, in memory and on PostgreSQL.
//
// The tests stand apart from that package, because go mod tidy would otherwise have every importer of relay download pgx.
package clustered
