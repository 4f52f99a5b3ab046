package subscription

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/pubsub"
)

func TestGapIsSharedByOverlappingWildcards(t *testing.T) {
	topics := strings.Fields("a b a/a a/b b/a b/b a/a/a a/b/a b/b/a")
	filters := strings.Fields("# + a b a/# b/# a/+ +/b +/+ a/b a/+/# +/b/# a/b/a")
	for _, filter := range filters {
		for _, reported := range filters {
			overlap := slices.ContainsFunc(topics, func(topic string) bool {
				return pubsub.Match(filter, topic) && pubsub.Match(reported, topic)
			})
			want := filter == reported || overlap && strings.ContainsAny(filter, "+#")
			assert.Equal(t, want, sharesGap(filter, reported), "%s after a gap in %s", filter, reported)
		}
	}
}
