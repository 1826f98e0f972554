module virtualtime

go 1.27
