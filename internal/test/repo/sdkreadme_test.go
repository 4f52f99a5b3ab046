//go:build long || medium

package repo

import (
	"path"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestSDKReadmeLinks checks the links of the SDK's README and reference. They are installed without the other
// pages, so they must link to those by URLs, which TestLinks does not follow.
func TestSDKReadmeLinks(t *testing.T) {
	t.Parallel()
	const files = "https://github.com/sotto-relay/sotto/blob/main/"
	shipped := regexp.MustCompile(`^sdk/js/(README|docs/[^/]+)\.md$`)
	url := regexp.MustCompile(regexp.QuoteMeta(files) + `([^)#]*)#?([^)]*)`)
	all := pages(t)
	require.Regexp(t, url, all["sdk/js/docs/devices.md"])
	for name, text := range all {
		if !shipped.MatchString(name) {
			continue
		}
		for _, l := range link.FindAllStringSubmatch(text, -1) {
			if l[1] != "" {
				target := path.Join(path.Dir(name), l[1])
				assert.Regexp(t, shipped, target, "%s: the installed package lacks this file; link to it below %s", name, files)
			}
		}
		for _, l := range url.FindAllStringSubmatch(text, -1) {
			assert.FileExists(t, filepath.Join(root, l[1]), name)
			assert.True(t, l[2] == "" || ids(all[l[1]])[l[2]], "%s: %s has no heading #%s", name, l[1], l[2])
		}
	}
}
