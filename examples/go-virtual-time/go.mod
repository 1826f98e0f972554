module virtualtime

go 1.25
