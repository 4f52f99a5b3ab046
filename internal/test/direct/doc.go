// Package direct tests direct paths with the built program, in network namespaces: on one LAN,
// through NATs, with faults, and beside released programs. It has only tests.
package direct
