// Package pubsub matches topics against subscriptions and stores a retained value per topic. It
// is independent of wire formats and connections: subscribers and values are type parameters.
//
// A topic is a sequence of levels separated by '/'. Levels may be empty. In a filter, the level
// '+' matches any one level, and a final '#' matches any number of levels, including none. '$'
// is not special. Names are compared as bytes, without UTF-8 validation or normalization. See
// spec json.md, "topics".
//
// A [Tree] holds subscriptions: filters without wildcards in a hash table, the others in a
// path-compressed trie. The trie has at most two nodes per filter, so even with hostile filters
// the cost of a match is at most linear in the number of subscriptions.
//
// [Retained] holds values, sorted by topic.
//
// Both are safe for concurrent use. Matches run in parallel. A change of one subscription
// blocks them briefly, typically for microseconds, because large tables are resized in parts.
package pubsub
