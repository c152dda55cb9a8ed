import { describe, expect, test } from 'vitest';
import { TestApi, web } from '../testing/fake-node.ts';

const digest = `sha256:${'a'.repeat(64)}`;
const service = (Name: string, Image: string) => web({ Name, TaskTemplate: { ContainerSpec: { Image } } });

describe('what clients ask of an engine', () => {
  test('images are those that services use, each once', async () => {
    const api = await TestApi.make();
    await api.post('/services/create', service('one', `registry.test/app:2@${digest}`));
    const second = await api.post('/services/create', service('two', `registry.test/app:latest@${digest}`));
    await api.node.addTask('t1', String(second.body['ID']));
    expect((await api.get('/images/json')).body).toEqual([
      expect.objectContaining({
        Id: digest,
        RepoTags: ['registry.test/app:2', 'registry.test/app:latest'],
        RepoDigests: [`registry.test/app@${digest}`],
        Containers: 1,
      }),
    ]);
    const filtered = async (filters: object) => (await api.get(`/images/json?filters=${JSON.stringify(filters)}`)).body;
    expect(await filtered({ reference: ['registry.test/app'] })).toHaveLength(1);
    expect(await filtered({ reference: ['registry.test/ap'] })).toEqual([]);
    expect(await filtered({ dangling: ['true'] })).toEqual([]);
    expect((await api.get('/system/df')).body['Images']).toMatchObject([{ Id: digest }]);
    expect((await api.get('/plugins')).body).toEqual([]);
  });

  test.each([
    ['right', 200, { Status: 'Login Succeeded', IdentityToken: '' }],
    ['wrong', 401, { message: 'registry.test refuses' }],
  ])('docker login with the %s password is %i: the registry is asked', async (password, status, body) => {
    const api = await TestApi.make();
    const login = { username: 'me', password, serveraddress: 'https://registry.test/v1/' };
    expect(await api.post('/auth', login)).toMatchObject({ status, body });
  });

  test.each([
    ['PUT', '/volumes/data', 'volumes'],
    ['POST', '/networks/front/connect', 'networks'],
    ['POST', '/images/create?fromImage=nginx', 'images'],
  ] as const)('%s %s says that it is not built, and what to do instead', async (method, url, noun) => {
    const api = await TestApi.make();
    const answer = await api.send({ method, url });
    expect([answer.status, answer.body['message']]).toEqual([501, expect.stringMatching(`^${noun} API is not served`)]);
  });
});
