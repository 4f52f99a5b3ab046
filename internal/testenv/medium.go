//go:build medium

package testenv

func init() { mediumTag = true }
