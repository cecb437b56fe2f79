import { Alert, Button, Center, PasswordInput, Stack, Text, TextInput } from "@mantine/core";
import { useInputState } from "@mantine/hooks";
import { useMutation } from "@tanstack/react-query";
import { logIn } from "./api/client";

export function Login() {
  const [user, setUser] = useInputState("root");
  const [password, setPassword] = useInputState("");
  const login = useMutation({ mutationFn: () => logIn(user, password) });
  return (
    <Center component="main" className="login">
      <form
        className="card"
        onSubmit={(event) => {
          event.preventDefault();
          login.mutate();
        }}
      >
        <Stack p="xl" w={380} maw="100vw">
          <h1 className="brand">Tidewater</h1>
          <Text c="dimmed">Log in with a database account. Its privileges decide what you can see and do.</Text>
          <TextInput label="User" autoComplete="username" value={user} onChange={setUser} />
          <PasswordInput
            label="Password"
            autoComplete="current-password"
            autoFocus
            value={password}
            onChange={setPassword}
          />
          {login.error && <Alert color="red">{login.error.message}</Alert>}
          <Button type="submit" size="sm" loading={login.isPending}>
            Log in
          </Button>
        </Stack>
      </form>
    </Center>
  );
}
