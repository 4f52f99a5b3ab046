// Package direct tests direct paths with the built program, in network namespaces: on one LAN,
// through NATs, and with faults. It has only tests.
package direct
