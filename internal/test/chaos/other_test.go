//go:build (long || medium) && !unix

package chaos

import (
	"testing"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func runTests(m *testing.M) { testenv.Main(m) }
