package connection

import (
	"testing"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }
