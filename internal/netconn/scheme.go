package netconn

import "errors"

// ErrScheme is wrapped by errors that name the scheme to use instead of the one that was dialled.
var ErrScheme = errors.New("wrong scheme")
