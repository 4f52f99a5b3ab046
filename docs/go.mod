// This folder has no Go code. A go.mod keeps it out of the zip that "go get" downloads.
module github.com/sotto-relay/sotto/docs
