// Package policy provides ready-made policies for relay.Server.Policy: one for a file of keys ([KeyFile]), and one
// for tokens that the program verifies ([Tokens]).
//
// The policies decide who may claim an address. In a dialect with names, claiming an address is how a session logs
// in. In a dialect without names, sessions claim no address, so these policies let everybody use the dialect; package
// access can restrict those dialects too. The policies do not restrict what sessions send, publish and join. For
// that, the program sets the other functions of the relay.Policy.
//
// It is no store of accounts and issues no tokens; it ends no sessions either: a
// program that revokes something calls relay.Server.Kick.
//
// The policies may be called concurrently, as a relay does, and used by several
// servers. A refusal carries relay.CodeNotAuthenticated (3) when another token
// could help and relay.CodeDenied (17) when nothing would (spec native.md,
// "Codes"), with a sentence that says nothing of the set or the token.
package policy
