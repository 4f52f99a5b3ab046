//go:build (!unix || solaris) && !windows

package direct

import "errors"

func setReuse(uintptr) error { return errors.ErrUnsupported }
