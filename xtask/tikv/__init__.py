"""Tests of the SQL layer on TiKV's PD, with TiKV or unistore as the store."""
