package invite

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewLinksEndInLetterOrDigit(t *testing.T) {
	for _, name := range []string{"", "a", "ab"} { // the last character has six bits for one length in three
		l := Link{Name: name}
		for range 1000 {
			before := l.Secret
			l.DrawSecret()
			require.NotEqual(t, before, l.Secret)
			require.NotContains(t, "-_", l.Text("")[len(l.Text(""))-1:])
		}
	}
}
