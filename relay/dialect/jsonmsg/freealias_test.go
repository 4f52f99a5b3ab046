package jsonmsg

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRefusedAliasesCannotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		var refused boundAliasLog
		logger := slog.New(slog.NewTextHandler(&out, nil))
		for minutes := 1; minutes <= 2; minutes++ {
			for i := range 100 {
				refused.report(logger, "bob")
				refused.report(logger, strconv.Itoa(i))
			}
			assert.Equal(t, minutes, strings.Count(out.String(), "alias=bob"))
			assert.Equal(t, minutes*maxLoggedAliases, strings.Count(out.String(), "\n"))
			time.Sleep(time.Minute)
		}
	})
}
